package main

import (
	"context"
	"fmt"

	"github.com/twmb/franz-go/pkg/kgo"
)

func main() {
	client, err := kgo.NewClient(
		kgo.SeedBrokers("127.0.0.1:9092"),
		kgo.ConsumerGroup("hello-go"),
		kgo.ConsumeTopics("greetings"),
	)
	if err != nil {
		panic(err)
	}
	defer client.Close()
	for {
		client.PollFetches(context.Background()).EachRecord(func(message *kgo.Record) {
			fmt.Println(string(message.Value))
		})
	}
}
