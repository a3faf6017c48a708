// Command driver drives the Go client that the argument names. drivers.py describes the commands.
package main

import (
	"context"
	"encoding/json"
	"log"
	"os"
)

type header struct {
	Name  string `json:"name"`
	Value []byte `json:"value"`
}

type record struct {
	Offset    int64    `json:"offset"`
	Timestamp int64    `json:"timestamp"`
	Key       []byte   `json:"key"`
	Value     []byte   `json:"value"`
	Headers   []header `json:"headers"`
}

type command struct {
	Action, Topic, Codec, Group     string
	Servers                         []string
	Login                           struct{ Mechanism, User, Secret string }
	Murmur, Acknowledged, Committed bool
	Records                         []record
	Count                           int
}

type client interface {
	write(command) error
	next(command) (record, error)
	close()
}

var ctx = context.Background()

// noteCommit logs a failed commit, as after the kill of the coordinator. The next commit replaces it.
func noteCommit(err error) {
	if err != nil {
		log.Println("a commit has failed:", err)
	}
}

func run(client client, command command) (records []record, err error) {
	switch command.Action {
	case "write":
		err = client.write(command)
	case "read":
		records = make([]record, command.Count)
		for i := 0; i < command.Count && err == nil; i++ {
			records[i], err = client.next(command)
		}
	default:
		client.close()
	}
	return records, err
}

func main() {
	client := map[string]client{"franz-go": &franz{}, "sarama": &saramaClient{}, "kafka-go": &segmentio{}}[os.Args[1]]
	input := json.NewDecoder(os.Stdin)
	output := json.NewEncoder(os.Stdout)
	for {
		var command command
		if input.Decode(&command) != nil {
			return
		}
		if records, err := run(client, command); err != nil {
			output.Encode(map[string]any{"error": err.Error()})
		} else {
			output.Encode(map[string]any{"records": records})
		}
	}
}
