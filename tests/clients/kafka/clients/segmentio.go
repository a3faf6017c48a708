package main

import (
	"time"

	"github.com/segmentio/kafka-go"
	"github.com/segmentio/kafka-go/sasl"
	"github.com/segmentio/kafka-go/sasl/plain"
	"github.com/segmentio/kafka-go/sasl/scram"
)

type segmentio struct {
	writer *kafka.Writer
	reader *kafka.Reader
}

func mechanism(command command) (chosen sasl.Mechanism) {
	switch login := command.Login; login.Mechanism {
	case "PLAIN":
		chosen = plain.Mechanism{Username: login.User, Password: login.Secret}
	case "SCRAM-SHA-256":
		chosen, _ = scram.Mechanism(scram.SHA256, login.User, login.Secret)
	}
	return chosen
}

func (s *segmentio) write(command command) error {
	if s.writer == nil {
		transport := &kafka.Transport{SASL: mechanism(command)}
		s.writer = &kafka.Writer{Addr: kafka.TCP(command.Servers...), Topic: command.Topic, Transport: transport}
		if command.Codec != "" {
			s.writer.Compression.UnmarshalText([]byte(command.Codec))
		}
		if command.Acknowledged {
			s.writer.RequiredAcks = kafka.RequireAll
		}
		if command.Murmur {
			s.writer.Balancer = kafka.Murmur2Balancer{}
		}
	}

	var messages []kafka.Message
	for _, r := range command.Records {
		message := kafka.Message{Key: r.Key, Value: r.Value, Time: time.UnixMilli(r.Timestamp)}
		for _, h := range r.Headers {
			message.Headers = append(message.Headers, kafka.Header{Key: h.Name, Value: h.Value})
		}
		messages = append(messages, message)
	}
	return s.writer.WriteMessages(ctx, messages...)
}

func (s *segmentio) next(command command) (record, error) {
	if s.reader == nil {
		dialer := *kafka.DefaultDialer
		dialer.SASLMechanism = mechanism(command)
		config := kafka.ReaderConfig{Brokers: command.Servers, GroupID: command.Group, Topic: command.Topic}
		config.Dialer = &dialer
		if command.Committed {
			config.IsolationLevel = kafka.ReadCommitted
		}
		s.reader = kafka.NewReader(config)
	}

	message, err := s.reader.FetchMessage(ctx)
	if err != nil {
		return record{}, err
	}
	noteCommit(s.reader.CommitMessages(ctx, message))

	headers := []header{}
	for _, h := range message.Headers {
		headers = append(headers, header{h.Key, h.Value})
	}
	return record{message.Offset, message.Time.UnixMilli(), message.Key, message.Value, headers}, nil
}

func (s *segmentio) close() {
	if s.writer != nil {
		s.writer.Close()
		s.writer.Transport.(*kafka.Transport).CloseIdleConnections()
	}
	if s.reader != nil {
		s.reader.Close()
	}
	*s = segmentio{}
}
