// Watermill is a worker and a sender with Watermill's router and its durable queue. The package
// applications describes their input and output.
package main

import (
	"bufio"
	"context"
	"fmt"
	"os"
	"time"

	"github.com/ThreeDotsLabs/watermill"
	"github.com/ThreeDotsLabs/watermill-amqp/v3/pkg/amqp"
	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/ThreeDotsLabs/watermill/message/router/plugin"
)

const (
	topic = "jobs"
	// workTime is how long a job takes.
	workTime = 10 * time.Millisecond
)

func main() {
	config := amqp.NewDurableQueueConfig(os.Getenv("AMQP_URLS"))
	config.Publish.ConfirmDelivery = true
	run := send
	if os.Args[1] == "worker" {
		run = work
	}
	if err := run(config, watermill.NewStdLogger(false, false)); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

// work does jobs until the process gets SIGTERM.
func work(config amqp.Config, logger watermill.LoggerAdapter) error {
	subscriber, err := amqp.NewSubscriber(config, logger)
	if err != nil {
		return err
	}
	router, err := message.NewRouter(message.RouterConfig{}, logger)
	if err != nil {
		return err
	}
	router.AddPlugin(plugin.SignalsHandler)
	router.AddConsumerHandler("work", topic, subscriber, func(job *message.Message) error {
		time.Sleep(workTime)
		fmt.Printf("done %s\n", job.Payload)
		return nil
	})
	go func() {
		<-router.Running()
		fmt.Println("ready")
	}()
	return router.Run(context.Background())
}

// send publishes each line of the standard input.
func send(config amqp.Config, logger watermill.LoggerAdapter) error {
	publisher, err := amqp.NewPublisher(config, logger)
	if err != nil {
		return err
	}
	defer publisher.Close()
	fmt.Println("ready")
	jobs := bufio.NewScanner(os.Stdin)
	for jobs.Scan() {
		job := jobs.Text()
		if err := publisher.Publish(topic, message.NewMessage(watermill.NewUUID(), []byte(job))); err != nil {
			fmt.Println("failed", job, err)
		} else {
			fmt.Println("confirmed", job)
		}
	}
	return jobs.Err()
}
