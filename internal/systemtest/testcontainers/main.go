// Command testcontainers starts an image with Testcontainers' module for RabbitMQ, and passes a message through it:
// without TLS, with TLS, and after a plugin was enabled. The script deployed/testcontainers runs it, and node.mjs beside it.
//
//	testcontainers IMAGE DIRECTORY
//
// The directory has cert.pem and key.pem, a certificate for localhost that is its own CA.
package main

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"os"
	"path/filepath"

	amqp091 "github.com/rabbitmq/amqp091-go"
	"github.com/testcontainers/testcontainers-go"
	"github.com/testcontainers/testcontainers-go/modules/rabbitmq"
	"github.com/testcontainers/testcontainers-go/wait"
)

func main() {
	if err := run(context.Background(), os.Args[1:]); err != nil {
		fmt.Fprintln(os.Stderr, "testcontainers:", err)
		os.Exit(1)
	}
}

func run(ctx context.Context, args []string) error {
	if len(args) != 2 {
		return errors.New("want an image and a directory")
	}
	if err := withPlugin(ctx, args[0]); err != nil {
		return fmt.Errorf("without TLS: %w", err)
	}
	if err := withTLS(ctx, args[0], args[1]); err != nil {
		return fmt.Errorf("with TLS: %w", err)
	}
	return nil
}

func withPlugin(ctx context.Context, image string) (err error) {
	container, err := rabbitmq.Run(ctx, image, rabbitmq.WithAdminUsername("shop"), rabbitmq.WithAdminPassword("secret"),
		testcontainers.WithExposedPorts("1883/tcp"),
		testcontainers.WithAfterReadyCommand(testcontainers.NewRawCommand([]string{"rabbitmq-plugins", "enable", "rabbitmq_mqtt"})))
	defer func() { err = errors.Join(err, testcontainers.TerminateContainer(container)) }()
	if err != nil {
		return err
	}
	if err := wait.ForListeningPort("1883/tcp").WaitUntilReady(ctx, container); err != nil {
		return fmt.Errorf("the port of MQTT: %w", err)
	}
	url, err := container.AmqpURL(ctx)
	if err != nil {
		return err
	}
	return passMessage(url, nil)
}

func withTLS(ctx context.Context, image, dir string) (err error) {
	cert, key := filepath.Join(dir, "cert.pem"), filepath.Join(dir, "key.pem")
	own, err := tls.LoadX509KeyPair(cert, key)
	if err != nil {
		return err
	}
	container, err := rabbitmq.Run(ctx, image, rabbitmq.WithSSL(rabbitmq.SSLSettings{
		CACertFile: cert, CertFile: cert, KeyFile: key,
		VerificationMode: rabbitmq.SSLVerificationModePeer, FailIfNoCert: true, VerificationDepth: 1,
	}))
	defer func() { err = errors.Join(err, testcontainers.TerminateContainer(container)) }()
	if err != nil {
		return err
	}
	url, err := container.AmqpsURL(ctx)
	if err != nil {
		return err
	}
	roots := x509.NewCertPool()
	roots.AddCert(own.Leaf)
	return passMessage(url, &tls.Config{RootCAs: roots, Certificates: []tls.Certificate{own}})
}

// passMessage connects only once, so it fails if the module has not waited long enough.
func passMessage(url string, secure *tls.Config) error {
	connection, err := amqp091.DialTLS(url, secure)
	if err != nil {
		return err
	}
	defer connection.Close()
	channel, err := connection.Channel()
	if err != nil {
		return err
	}
	if _, err := channel.QueueDeclare("orders", true, false, false, false, nil); err != nil {
		return err
	}
	if err := channel.PublishWithContext(context.Background(), "", "orders", true, false, amqp091.Publishing{Body: []byte("first")}); err != nil {
		return err
	}
	deliveries, err := channel.Consume("orders", "", true, false, false, false, nil)
	if err != nil {
		return err
	}
	if body := string((<-deliveries).Body); body != "first" {
		return fmt.Errorf("got the message %q, want first", body)
	}
	return nil
}
