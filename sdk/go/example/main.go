// Writes an order once, and reads the orders as a member of a group.
// Usage: go run . http://a:8080,http://b:8080
package main

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log"
	"net/http"
	"os"
	"slices"
	"strings"
	"time"

	"tidegate.dev/tidegate"
)

// A poll can end early and without records, as when the group changes. So a consumer measures its idle time.
const idleTime = 3 * time.Second

// After these codes a member joins again.
var lostCodes = []string{"unknown-member", "fenced-member-epoch"}

// Cluster has a client for each node.
type Cluster struct {
	nodes   []*tidegate.Client
	current int
}

// Refusal is the answer of a node that has not carried a call out.
type Refusal struct{ tidegate.Problem }

func (r Refusal) Error() string { return r.Code + ": " + r.Detail }

// Call sends a request to one node after the other, for up to two minutes, and reads the answer into result.
// The request must be safe to repeat.
func (c *Cluster) Call(result any, send func(*tidegate.Client) (*http.Response, error)) error {
	end := time.Now().Add(2 * time.Minute)
	for pause := 50 * time.Millisecond; ; pause = min(2*pause, 2*time.Second) {
		response, err := send(c.nodes[c.current])
		if err == nil {
			err = read(response, result)
		}

		var refusal Refusal
		isFinal := errors.Is(err, context.Canceled) || (errors.As(err, &refusal) && !refusal.Retryable)
		if err == nil || isFinal || time.Now().After(end) {
			return err
		}
		c.current = (c.current + 1) % len(c.nodes)
		time.Sleep(pause)
	}
}

func read(response *http.Response, result any) error {
	defer response.Body.Close()
	body, err := io.ReadAll(response.Body)
	var refusal Refusal
	switch {
	case err != nil || response.StatusCode == http.StatusNoContent:
		return err
	case response.StatusCode < 300:
		return json.Unmarshal(body, result)
	case json.Unmarshal(body, &refusal.Problem) == nil && refusal.Code != "":
		return refusal
	default:
		return fmt.Errorf("a proxy has answered %s", response.Status)
	}
}

// Produce writes records once, because all attempts have the same key.
func (c *Cluster) Produce(ctx context.Context, topic string, records ...tidegate.ProduceRecord) error {
	params := &tidegate.ProduceRecordsParams{IdempotencyKey: new(rand.Text())}
	return c.Call(&tidegate.ProduceResponse{}, func(node *tidegate.Client) (*http.Response, error) {
		return node.ProduceRecords(ctx, topic, params, tidegate.ProduceRequest{Records: records})
	})
}

// Consume passes each record to handle at least once, until none has come for idleTime.
func (c *Cluster) Consume(ctx context.Context, group, topic string, handle func(tidegate.FetchedRecord)) error {
	member, cursor := "", ""
	idleSince := time.Now()
	for {
		if member == "" {
			member = rand.Text()
			join := tidegate.JoinGroup{Topics: &[]string{topic}, OffsetReset: new("earliest"), JoinId: &member}
			var joined tidegate.MemberState
			err := c.Call(&joined, func(node *tidegate.Client) (*http.Response, error) {
				return node.JoinGroup(ctx, group, member, join)
			})
			if err != nil {
				return err
			}
			cursor = joined.Cursor
		}

		// The poll also commits the records before its cursor.
		var polled tidegate.PollResponse
		err := c.Call(&polled, func(node *tidegate.Client) (*http.Response, error) {
			return node.PollGroup(ctx, group, member, tidegate.PollGroup{Cursor: cursor, MaxWaitMs: new(int64(1000))})
		})
		if refusal := (Refusal{}); errors.As(err, &refusal) && slices.Contains(lostCodes, refusal.Code) {
			member = ""
			continue
		} else if err != nil {
			return err
		}

		for _, gap := range polled.Skipped {
			log.Printf("records are missing: %+v", gap)
		}
		for _, record := range polled.Records {
			handle(record)
			idleSince = time.Now()
		}
		cursor = polled.Cursor
		if time.Since(idleSince) > idleTime {
			return c.Call(nil, func(node *tidegate.Client) (*http.Response, error) {
				return node.LeaveGroup(ctx, group, member, &tidegate.LeaveGroupParams{Cursor: &cursor})
			})
		}
	}
}

func main() {
	cluster := &Cluster{}
	for address := range strings.SplitSeq(os.Args[1], ",") {
		node, err := tidegate.NewClient(address, tidegate.WithHTTPClient(&http.Client{Timeout: time.Minute}))
		check(err)
		cluster.nodes = append(cluster.nodes, node)
	}

	ctx := context.Background()
	check(cluster.Call(&tidegate.TopicDetail{}, func(node *tidegate.Client) (*http.Response, error) {
		return node.EnsureTopic(ctx, "orders", tidegate.EnsureTopic{})
	}))
	check(cluster.Produce(ctx, "orders", tidegate.ProduceRecord{Key: new("ann"), Text: new("tea")}))
	check(cluster.Consume(ctx, "billing", "orders", func(record tidegate.FetchedRecord) {
		if record.Key != nil && record.Text != nil {
			fmt.Println(*record.Key, *record.Text)
		} else {
			check(json.NewEncoder(os.Stdout).Encode(record))
		}
	}))
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}
