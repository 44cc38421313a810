// Starts the image, prints its address, and waits for the end of standard input.
package main

import (
	"context"
	"fmt"
	"io"
	"log"
	"os"

	"github.com/testcontainers/testcontainers-go/modules/kafka"
)

func main() {
	ctx := context.Background()
	container, err := kafka.Run(ctx, "yeoul")
	must(err)
	brokers, err := container.Brokers(ctx)
	must(err)
	fmt.Println(brokers[0])
	_, err = io.ReadAll(os.Stdin)
	must(err)
	must(container.Terminate(ctx))
}

func must(err error) {
	if err != nil {
		log.Fatal(err)
	}
}
