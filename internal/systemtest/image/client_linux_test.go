package image

import (
	"context"
	"crypto/tls"
	"errors"
	"io"
	"net/http"
	"slices"
	"strings"

	amqp091 "github.com/rabbitmq/amqp091-go"
)

// published returns the address of a port that the compose file publishes.
func (c *container) published(port string) string {
	c.t.Helper()
	if !slices.ContainsFunc(c.service.Ports, func(mapping string) bool { return strings.HasSuffix(mapping, ":"+port) }) {
		c.t.Fatalf("the compose file publishes %q, want port %s among them", c.service.Ports, port)
	}
	return c.address + ":" + port
}

// client is an AMQP channel in confirm mode. To the broker, its connection comes from another host.
type client struct {
	c *container
	*amqp091.Channel
}

// login connects to a vhost as USER:PASSWORD.
func (c *container) login(user, vhost string) client {
	c.t.Helper()
	return c.dial("amqp://"+user+"@"+c.published("5672")+"/"+vhost, nil)
}

func (c *container) dial(url string, secure *tls.Config) client {
	c.t.Helper()
	connection, err := amqp091.DialTLS(url, secure)
	must(c.t, err)
	c.t.Cleanup(func() { _ = connection.Close() }) // The broker may have stopped.
	channel, err := connection.Channel()
	must(c.t, err)
	must(c.t, channel.Confirm(false))
	return client{c, channel}
}

// refuses checks that the broker refuses the login USER:PASSWORD.
func (c *container) refuses(user string) {
	c.t.Helper()
	connection, err := amqp091.Dial("amqp://" + user + "@" + c.published("5672"))
	if err == nil {
		connection.Close()
	}
	if refusal, is := errors.AsType[*amqp091.Error](err); !is || refusal.Code != amqp091.AccessRefused {
		c.t.Fatalf("logging in as %s returned %v, want 403", user, err)
	}
}

// store declares a durable queue, and publishes a message to it.
func (k client) store(queue, body string) {
	k.c.t.Helper()
	_, err := k.QueueDeclare(queue, true, false, false, false, nil)
	must(k.c.t, err)
	k.send("", queue, body)
}

// send publishes a persistent message, and waits for its confirm.
func (k client) send(exchange, key, body string) {
	k.c.t.Helper()
	ctx, cancel := context.WithTimeout(k.c.t.Context(), patience)
	defer cancel()
	confirm, err := k.PublishWithDeferredConfirm(exchange, key, false, false, amqp091.Publishing{DeliveryMode: amqp091.Persistent, Body: []byte(body)})
	must(k.c.t, err)
	if acked, err := confirm.WaitContext(ctx); !acked {
		k.c.t.Fatalf("publishing %q: got a nack or the error %v, want an ack", body, err)
	}
}

// receives takes the next message of a queue, and checks its body.
func (k client) receives(queue, want string) {
	k.c.t.Helper()
	message, found, err := k.Get(queue, true)
	if err != nil || !found || string(message.Body) != want {
		k.c.t.Fatalf("%s returned %q (found %t, error %v), want %q", queue, message.Body, found, err, want)
	}
}

// serves checks the answer to a GET request.
func (c *container) serves(url string, secure *tls.Config, want string) {
	c.t.Helper()
	web := http.Client{Timeout: patience, Transport: &http.Transport{TLSClientConfig: secure, DisableKeepAlives: true}}
	response, err := web.Get(url)
	must(c.t, err)
	defer response.Body.Close()
	body, err := io.ReadAll(response.Body)
	if err != nil || response.StatusCode != http.StatusOK || !strings.Contains(string(body), want) {
		c.t.Fatalf("%s returned %s, %.300q (error %v), want %q", url, response.Status, body, err, want)
	}
}

// guards checks that a GET request is refused for its login. A host other than "" replaces the header Host.
func (c *container) guards(url, host string) {
	c.t.Helper()
	request, err := http.NewRequestWithContext(c.t.Context(), http.MethodGet, url, nil)
	must(c.t, err)
	request.Host = host
	web := http.Client{Timeout: patience, Transport: &http.Transport{DisableKeepAlives: true}}
	response, err := web.Do(request)
	must(c.t, err)
	defer response.Body.Close()
	if response.StatusCode != http.StatusUnauthorized {
		c.t.Fatalf("%s returned %s, want 401", url, response.Status)
	}
}
