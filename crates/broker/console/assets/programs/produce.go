package main

import (
	"context"

	"github.com/twmb/franz-go/pkg/kgo"
)

func main() {
	client, err := kgo.NewClient(kgo.SeedBrokers("127.0.0.1:9092"), kgo.AllowAutoTopicCreation())
	if err != nil {
		panic(err)
	}
	defer client.Close()
	message := &kgo.Record{Topic: "greetings", Value: []byte("hello")}
	if err := client.ProduceSync(context.Background(), message).FirstErr(); err != nil {
		panic(err)
	}
}
