// Runs one task with Sarama and prints its results. Arguments: the broker, Config.Version or "default", the task, and its topic.
package main

import (
	"bufio"
	"context"
	"fmt"
	"log"
	"os"
	"os/signal"
	"strings"
	"syscall"

	"github.com/IBM/sarama"
)

var brokers, topic = os.Args[1:2], os.Args[4]

func check(err error) {
	if err != nil {
		log.Panic(err)
	}
}

func must[T any](value T, err error) T {
	check(err)
	return value
}

func main() {
	config := sarama.NewConfig()
	config.ClientID = "meter-reader"
	if os.Args[2] != "default" {
		config.Version = must(sarama.ParseKafkaVersion(os.Args[2]))
	}
	tasks := map[string]func(*sarama.Config){"create": create, "produce": produce, "transact": transact, "consume": consume, "remove": remove}
	tasks[os.Args[3]](config)
}

// Creates the topic, changes it, and prints its retention.
func create(config *sarama.Config) {
	admin, hour := must(sarama.NewClusterAdmin(brokers, config)), "3600000"
	check(admin.CreateTopic(topic, &sarama.TopicDetail{NumPartitions: 2, ReplicationFactor: 1}, false))
	change := map[string]sarama.IncrementalAlterConfigsEntry{"retention.ms": {Operation: sarama.IncrementalAlterConfigsOperationSet, Value: &hour}}
	check(admin.IncrementalAlterConfig(sarama.TopicResource, topic, change, false))
	check(admin.CreatePartitions(topic, 4, nil, false))
	for must(admin.ListTopics())[topic].NumPartitions != 4 { // a broker may learn of a change after the response
	}
	fmt.Println(*must(admin.ListTopics())[topic].ConfigEntries["retention.ms"])
}

// Prints the state of the topic's group, deletes both, and prints whether the group remains.
func remove(config *sarama.Config) {
	admin := must(sarama.NewClusterAdmin(brokers, config))
	fmt.Println(must(admin.DescribeConsumerGroups([]string{topic}))[0].State)
	check(admin.DeleteConsumerGroup(topic))
	check(admin.DeleteTopic(topic))
	_, remains := must(admin.ListConsumerGroups())[topic]
	fmt.Println(remains)
}

func idempotent(config *sarama.Config) sarama.SyncProducer {
	config.Producer.Idempotent = true
	config.Producer.RequiredAcks = sarama.WaitForAll
	config.Net.MaxOpenRequests = 1
	config.Producer.Return.Successes = true
	config.Producer.Compression = sarama.CompressionZSTD
	// A send fails if either limit ends before the broker has restarted.
	config.Producer.Retry.Max = 600
	config.Metadata.Retry.Max = 600
	return must(sarama.NewSyncProducer(brokers, config))
}

func send(producer sarama.SyncProducer, value string) {
	_, _, err := producer.SendMessage(&sarama.ProducerMessage{Topic: topic, Key: sarama.StringEncoder(value), Value: sarama.StringEncoder(value)})
	check(err)
}

// Sends each line of the input, and prints it after the acknowledgment.
func produce(config *sarama.Config) {
	producer := idempotent(config)
	for lines := bufio.NewScanner(os.Stdin); lines.Scan(); {
		send(producer, lines.Text())
		fmt.Println(lines.Text())
	}
	check(producer.Close())
}

// Each line of the input is a transaction: "commit" or "abort", and the values.
func transact(config *sarama.Config) {
	config.Producer.Transaction.ID = topic
	producer := idempotent(config)
	ends := map[string]func() error{"commit": producer.CommitTxn, "abort": producer.AbortTxn}
	for lines := bufio.NewScanner(os.Stdin); lines.Scan(); {
		words := strings.Fields(lines.Text())
		check(producer.BeginTxn())
		for _, value := range words[1:] {
			send(producer, value)
		}
		check(ends[words[0]]())
	}
	check(producer.Close())
}

// Prints the values until SIGTERM, as a member of the group that has the topic's name.
func consume(config *sarama.Config) {
	config.Consumer.Offsets.Initial = sarama.OffsetOldest
	if config.Version.IsAtLeast(sarama.V0_11_0_0) {
		config.Consumer.IsolationLevel = sarama.ReadCommitted
	}
	running, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM)
	defer stop()
	group := must(sarama.NewConsumerGroup(brokers, topic, config))
	for running.Err() == nil {
		if err := group.Consume(running, []string{topic}, printer{}); err != nil {
			log.Print(err)
		}
	}
	check(group.Close())
}

type printer struct{}

func (printer) Setup(sarama.ConsumerGroupSession) error   { return nil }
func (printer) Cleanup(sarama.ConsumerGroupSession) error { return nil }

func (printer) ConsumeClaim(session sarama.ConsumerGroupSession, claim sarama.ConsumerGroupClaim) error {
	for message := range claim.Messages() {
		fmt.Println(string(message.Value))
		session.MarkMessage(message, "")
	}
	return nil
}
