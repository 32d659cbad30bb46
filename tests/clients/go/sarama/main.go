// Sarama against a running broker: each codec, searches by time and a consumer group.
//
//	go run . HOST:PORT
//	go run -modfile old.mod . HOST:PORT
//
// old.mod has a release before 1.45.1, which leaves the largest timestamp of a batch at -1.
package main

import (
	"context"
	"fmt"
	"log"
	"os"
	"strconv"
	"time"

	"github.com/IBM/sarama"
)

const count = 200

func main() {
	log.SetFlags(0)
	if len(os.Args) != 2 {
		log.Fatal("usage: go run . HOST:PORT")
	}
	for codec := sarama.CompressionNone; codec <= sarama.CompressionZSTD; codec++ {
		config := sarama.NewConfig()
		config.Version = sarama.V3_6_0_0
		config.Net.MaxOpenRequests = 1
		config.Producer.Compression = codec
		config.Producer.Idempotent = true
		config.Producer.RequiredAcks = sarama.WaitForAll
		config.Producer.Return.Successes = true
		config.Producer.Flush.Frequency = 50 * time.Millisecond
		config.Consumer.Offsets.Initial = sarama.OffsetOldest
		client := must(sarama.NewClient(os.Args[1:], config))
		topic := fmt.Sprintf("sarama-%s-%d", codec, os.Getpid())
		detail := sarama.TopicDetail{NumPartitions: 1, ReplicationFactor: 1}
		check(must(sarama.NewClusterAdminFromClient(client)).CreateTopic(topic, &detail, false))
		first := time.Now().Add(-time.Minute).Truncate(time.Millisecond)
		produce(client, topic, first)
		search(client, topic, first)
		consume(client, topic, first)
		check(client.Close())
		fmt.Printf("%s: done\n", codec)
	}
}

// timeOf returns the timestamp of the record at an offset.
func timeOf(first time.Time, offset int64) time.Time {
	return first.Add(time.Duration(offset) * 10 * time.Millisecond)
}

func produce(client sarama.Client, topic string, first time.Time) {
	var messages []*sarama.ProducerMessage
	for offset := range int64(count) {
		value := sarama.StringEncoder(strconv.FormatInt(offset, 10))
		messages = append(messages, &sarama.ProducerMessage{Topic: topic, Value: value, Timestamp: timeOf(first, offset)})
	}
	producer := must(sarama.NewSyncProducerFromClient(client))
	check(producer.SendMessages(messages))
	check(producer.Close())
}

func search(client sarama.Client, topic string, first time.Time) {
	for _, offset := range []int64{0, 1, count / 2, count - 1} {
		if found := must(client.GetOffset(topic, 0, timeOf(first, offset).UnixMilli())); found != offset {
			log.Fatalf("%s: the time of offset %d leads to offset %d", topic, offset, found)
		}
	}
}

func consume(client sarama.Client, topic string, first time.Time) {
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	group, member := must(sarama.NewConsumerGroupFromClient(topic, client)), &reader{first: first}
	for member.next < count {
		check(ctx.Err())
		check(group.Consume(ctx, []string{topic}, member))
	}
	check(group.Close())
}

// reader expects the records of produce, in order.
type reader struct {
	first time.Time
	next  int64
}

func (*reader) Setup(sarama.ConsumerGroupSession) error   { return nil }
func (*reader) Cleanup(sarama.ConsumerGroupSession) error { return nil }

func (r *reader) ConsumeClaim(session sarama.ConsumerGroupSession, claim sarama.ConsumerGroupClaim) error {
	for message := range claim.Messages() {
		if string(message.Value) != strconv.FormatInt(r.next, 10) || !message.Timestamp.Equal(timeOf(r.first, r.next)) {
			log.Fatalf("%s: record %d is %q at %v", message.Topic, r.next, message.Value, message.Timestamp)
		}
		session.MarkMessage(message, "")
		if r.next++; r.next == count {
			break
		}
	}
	return nil
}

func must[T any](value T, err error) T {
	check(err)
	return value
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}
