// A test with its own broker. docs/how-to/develop/testing.md explains how to run it.
package main

import (
	"cmp"
	"context"
	"encoding/json"
	"os"
	"os/exec"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

// startBroker returns the address of a new broker, which ends with the test. A failed test shows its log.
func startBroker(t *testing.T, flags ...string) string {
	broker := exec.Command(cmp.Or(os.Getenv("YEOUL"), "yeoul"), append([]string{"server", "--temporary"}, flags...)...)
	broker.Stderr = t.Output()
	input, err := broker.StdinPipe()
	must(t, err)
	output, err := broker.StdoutPipe()
	must(t, err)
	must(t, broker.Start())
	t.Cleanup(func() {
		input.Close() // the end of its input stops the broker
		must(t, broker.Wait())
	})
	var ready struct{ Address string }
	must(t, json.NewDecoder(output).Decode(&ready))
	return ready.Address
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func TestAnOrderArrives(t *testing.T) {
	address := startBroker(t, "--override", "num.partitions=3")
	client, err := kgo.NewClient(kgo.SeedBrokers(address), kgo.AllowAutoTopicCreation(), kgo.ConsumerGroup("shop"), kgo.ConsumeTopics("orders"))
	must(t, err)
	defer client.Close()
	ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
	defer cancel()

	must(t, client.ProduceSync(ctx, &kgo.Record{Topic: "orders", Value: []byte("tea")}).FirstErr())
	fetches := client.PollFetches(ctx)
	must(t, fetches.Err())
	if order := string(fetches.Records()[0].Value); order != "tea" {
		t.Fatalf("received %q", order)
	}
}
