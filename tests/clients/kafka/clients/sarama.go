package main

import (
	"errors"
	"log"
	"time"

	"github.com/IBM/sarama"
)

type saramaClient struct {
	producer sarama.SyncProducer
	consumer sarama.ConsumerGroup
	inbox    inbox
}

// inbox has the records that the member has got.
type inbox chan record

func (inbox) Setup(sarama.ConsumerGroupSession) error   { return nil }
func (inbox) Cleanup(sarama.ConsumerGroupSession) error { return nil }

func (i inbox) ConsumeClaim(session sarama.ConsumerGroupSession, claim sarama.ConsumerGroupClaim) error {
	for message := range claim.Messages() {
		headers := []header{}
		for _, h := range message.Headers {
			headers = append(headers, header{string(h.Key), h.Value})
		}
		session.MarkMessage(message, "")
		i <- record{message.Offset, message.Timestamp.UnixMilli(), message.Key, message.Value, headers}
	}
	return nil
}

// fill joins the group again after each session, until the consumer is closed.
func (i inbox) fill(consumer sarama.ConsumerGroup, topic string) {
	for {
		err := consumer.Consume(ctx, []string{topic}, i)
		if errors.Is(err, sarama.ErrClosedConsumerGroup) {
			return
		}
		log.Println("a session has ended:", err)
	}
}

type token string

func (t token) Token() (*sarama.AccessToken, error) {
	return &sarama.AccessToken{Token: string(t)}, nil
}

func saramaConfig(command command) *sarama.Config {
	config := sarama.NewConfig()
	config.Producer.Return.Successes = true
	config.Consumer.Offsets.Initial = sarama.OffsetOldest
	if login := command.Login; login.Mechanism != "" {
		config.Net.SASL.Enable = true
		config.Net.SASL.Mechanism = sarama.SASLMechanism(login.Mechanism)
		config.Net.SASL.User = login.User
		config.Net.SASL.Password = login.Secret
		config.Net.SASL.TokenProvider = token(login.Secret)
	}
	if command.Codec != "" {
		config.Producer.Compression.UnmarshalText([]byte(command.Codec))
	}
	if command.Murmur {
		config.Producer.Partitioner = sarama.NewMurmur2Partitioner
	}
	if command.Committed {
		config.Consumer.IsolationLevel = sarama.ReadCommitted
	}
	return config
}

func encoder(data []byte) sarama.Encoder {
	if data == nil {
		return nil
	}
	return sarama.ByteEncoder(data)
}

func (s *saramaClient) write(command command) (err error) {
	if s.producer == nil {
		if s.producer, err = sarama.NewSyncProducer(command.Servers, saramaConfig(command)); err != nil {
			return err
		}
	}

	var messages []*sarama.ProducerMessage
	for _, r := range command.Records {
		message := &sarama.ProducerMessage{Topic: command.Topic, Key: encoder(r.Key), Value: encoder(r.Value)}
		message.Timestamp = time.UnixMilli(r.Timestamp)
		for _, h := range r.Headers {
			message.Headers = append(message.Headers, sarama.RecordHeader{Key: []byte(h.Name), Value: h.Value})
		}
		messages = append(messages, message)
	}
	return s.producer.SendMessages(messages)
}

func (s *saramaClient) next(command command) (_ record, err error) {
	if s.consumer == nil {
		s.consumer, err = sarama.NewConsumerGroup(command.Servers, command.Group, saramaConfig(command))
		if err != nil {
			return record{}, err
		}
		s.inbox = make(inbox, 1000)
		go s.inbox.fill(s.consumer, command.Topic)
	}
	return <-s.inbox, nil
}

func (s *saramaClient) close() {
	if s.producer != nil {
		s.producer.Close()
	}
	if s.consumer != nil {
		s.consumer.Close()
	}
	*s = saramaClient{}
}
