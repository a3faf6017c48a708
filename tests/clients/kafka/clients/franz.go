package main

import (
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl/oauth"
	"github.com/twmb/franz-go/pkg/sasl/plain"
	"github.com/twmb/franz-go/pkg/sasl/scram"
)

type franz struct{ producer, consumer *kgo.Client }

var franzCodecs = map[string]kgo.CompressionCodec{
	"gzip":   kgo.GzipCompression(),
	"snappy": kgo.SnappyCompression(),
	"lz4":    kgo.Lz4Compression(),
	"zstd":   kgo.ZstdCompression(),
}

func openFranz(command command, options ...kgo.Opt) (*kgo.Client, error) {
	switch login := command.Login; login.Mechanism {
	case "PLAIN":
		options = append(options, kgo.SASL(plain.Auth{User: login.User, Pass: login.Secret}.AsMechanism()))
	case "SCRAM-SHA-256":
		options = append(options, kgo.SASL(scram.Auth{User: login.User, Pass: login.Secret}.AsSha256Mechanism()))
	case "OAUTHBEARER":
		options = append(options, kgo.SASL(oauth.Auth{Token: login.Secret}.AsMechanism()))
	}
	if command.Codec != "" {
		options = append(options, kgo.ProducerBatchCompression(franzCodecs[command.Codec]))
	}
	if command.Committed {
		options = append(options, kgo.FetchIsolationLevel(kgo.ReadCommitted()))
	}
	return kgo.NewClient(append(options, kgo.SeedBrokers(command.Servers...))...)
}

func (f *franz) write(command command) (err error) {
	if f.producer == nil {
		if f.producer, err = openFranz(command); err != nil {
			return err
		}
	}

	var messages []*kgo.Record
	for _, r := range command.Records {
		message := &kgo.Record{Topic: command.Topic, Key: r.Key, Value: r.Value, Timestamp: time.UnixMilli(r.Timestamp)}
		for _, h := range r.Headers {
			message.Headers = append(message.Headers, kgo.RecordHeader{Key: h.Name, Value: h.Value})
		}
		messages = append(messages, message)
	}
	return f.producer.ProduceSync(ctx, messages...).FirstErr()
}

func (f *franz) next(command command) (_ record, err error) {
	if f.consumer == nil {
		f.consumer, err = openFranz(command, kgo.ConsumerGroup(command.Group), kgo.ConsumeTopics(command.Topic))
	}
	var fetches kgo.Fetches
	for err == nil && fetches.Empty() {
		fetches = f.consumer.PollRecords(ctx, 1)
		err = fetches.Err()
	}
	if err != nil {
		return record{}, err
	}

	message := fetches.Records()[0]
	headers := []header{}
	for _, h := range message.Headers {
		headers = append(headers, header{h.Key, h.Value})
	}
	noteCommit(f.consumer.CommitRecords(ctx, message))
	return record{message.Offset, message.Timestamp.UnixMilli(), message.Key, message.Value, headers}, nil
}

func (f *franz) close() {
	for _, client := range []*kgo.Client{f.producer, f.consumer} {
		if client != nil {
			client.Close()
		}
	}
	*f = franz{}
}
