// Makes a topic, produces records twice under one Idempotency-Key, fetches them back, also as a member
// of a group, reads a problem, and resets a config.
// Run by `openapi/client.sh go URL`. What it prints are the words of the server.
package main

import (
	"context"
	"encoding/base64"
	"fmt"
	"os"
	"reflect"
	"time"

	"tidegate.dev/tidegate"
)

func main() {
	if len(os.Args) != 2 {
		fmt.Fprintln(os.Stderr, "usage: example URL")
		os.Exit(2)
	}
	if err := run(context.Background(), os.Args[1]); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

func run(ctx context.Context, url string) error {
	client, err := tidegate.NewClientWithResponses(url)
	if err != nil {
		return err
	}
	topic := fmt.Sprintf("example-go-%d", time.Now().UnixNano())
	made, err := client.CreateTopicWithResponse(ctx, tidegate.CreateTopic{
		Name: topic, Partitions: ptr(int32(1)), Config: &map[string]string{"cleanup.policy": "compact"},
	})
	if err != nil {
		return err
	}
	if made.JSON201 == nil {
		return refused("createTopic", made.ApplicationproblemJSONDefault)
	}
	defer func() { _, _ = client.DeleteTopicWithResponse(ctx, topic) }()
	// The group begins at the end of the topic, as it is now.
	joined, err := client.JoinGroupWithResponse(ctx, topic, "m", tidegate.JoinGroup{Topics: &[]string{topic}})
	if err != nil {
		return err
	}
	if joined.JSON200 == nil {
		return refused("joinGroup", joined.ApplicationproblemJSONDefault)
	}
	if err := produceAndFetch(ctx, client, topic); err != nil {
		return err
	}
	if err := pollAndLeave(ctx, client, topic, joined.JSON200.Cursor); err != nil {
		return err
	}

	missing, err := client.GetTopicWithResponse(ctx, topic+"-missing")
	if err != nil {
		return err
	}
	problem := missing.ApplicationproblemJSONDefault
	if problem == nil || problem.Retryable || problem.Topic == nil || *problem.Topic != topic+"-missing" {
		return refused("getTopic", problem)
	}
	fmt.Println("missing topic:", problem.Status, problem.Code)

	altered, err := client.AlterTopicWithResponse(ctx, topic, nil, tidegate.AlterTopic{Reset: &[]string{"cleanup.policy"}})
	if err != nil {
		return err
	}
	if altered.JSON200 == nil {
		return refused("alterTopic", altered.ApplicationproblemJSONDefault)
	}
	policy := altered.JSON200.Config["cleanup.policy"]
	fmt.Printf("cleanup.policy after its reset: %s, %s\n", policy.Value, policy.Source)
	return nil
}

func produceAndFetch(ctx context.Context, client *tidegate.ClientWithResponses, topic string) error {
	bytes := base64.StdEncoding.EncodeToString([]byte{0, 255})
	records := []tidegate.ProduceRecord{
		{Key: ptr("ключ 1"), Value: map[string]any{"total": 10.0, "nothing": nil}, Headers: &[]tidegate.RecordHeader{{Name: "trace", Base64: &bytes}}},
		{Key: ptr("k2"), Base64: &bytes},
	}
	params := &tidegate.ProduceToPartitionParams{IdempotencyKey: ptr("first")}
	var offsets [2][]tidegate.ProduceResult
	for try := range offsets {
		produced, err := client.ProduceToPartitionWithResponse(ctx, topic, 0, params, tidegate.ProduceRequest{Records: records})
		if err != nil {
			return err
		}
		if produced.JSON200 == nil {
			return refused("produceToPartition", produced.ApplicationproblemJSONDefault)
		}
		offsets[try] = produced.JSON200.Results
		replayed := produced.Headers200.IdempotencyReplayed
		if try == 0 {
			fmt.Println("durability:", produced.JSON200.Durability)
		} else if replayed != nil && *replayed {
			fmt.Println("sent again: replayed")
		}
	}
	if !reflect.DeepEqual(offsets[0], offsets[1]) {
		return fmt.Errorf("a replay was answered with %v, not %v", offsets[1], offsets[0])
	}

	fetched, err := client.FetchRecordsWithResponse(ctx, topic, 0, &tidegate.FetchRecordsParams{Offset: ptr(int64(0))})
	if err != nil {
		return err
	}
	if fetched.JSON200 == nil {
		return refused("fetchRecords", fetched.ApplicationproblemJSONDefault)
	}
	if len(fetched.JSON200.Records) != len(records) {
		return fmt.Errorf("%d records were fetched, not %d", len(fetched.JSON200.Records), len(records))
	}
	for place, record := range fetched.JSON200.Records {
		sent := records[place]
		if *record.Key != *sent.Key || !reflect.DeepEqual(record.Value, sent.Value) || !reflect.DeepEqual(record.Base64, sent.Base64) {
			return fmt.Errorf("record %d came back as %+v", place, record)
		}
	}
	if header := (*fetched.JSON200.Records[0].Headers)[0]; header.Name != "trace" || *header.Base64 != bytes {
		return fmt.Errorf("the header came back as %+v", header)
	}

	value, err := client.FetchValueWithResponse(ctx, topic, 0, 1)
	if err != nil {
		return err
	}
	if string(value.Body) != "\x00\xff" {
		return fmt.Errorf("the value came back as %q", value.Body)
	}
	return nil
}

func pollAndLeave(ctx context.Context, client *tidegate.ClientWithResponses, group, cursor string) error {
	polled, err := client.PollGroupWithResponse(ctx, group, "m", tidegate.PollGroup{Cursor: cursor, MaxWaitMs: ptr(int64(1000))})
	if err != nil {
		return err
	}
	if polled.JSON200 == nil {
		return refused("pollGroup", polled.ApplicationproblemJSONDefault)
	}
	left, err := client.LeaveGroupWithResponse(ctx, group, "m", &tidegate.LeaveGroupParams{Cursor: &polled.JSON200.Cursor})
	if err != nil {
		return err
	}
	if left.StatusCode() != 204 {
		return refused("leaveGroup", left.ApplicationproblemJSONDefault)
	}
	described, err := client.GetGroupWithResponse(ctx, group)
	if err != nil {
		return err
	}
	if described.JSON200 == nil {
		return refused("getGroup", described.ApplicationproblemJSONDefault)
	}
	fmt.Printf("group: %d records read, %d left\n", len(polled.JSON200.Records), described.JSON200.LagRecords)
	return nil
}

func refused(call string, problem *tidegate.Problem) error {
	return fmt.Errorf("%s was answered with %+v", call, problem)
}

func ptr[T any](value T) *T { return &value }
