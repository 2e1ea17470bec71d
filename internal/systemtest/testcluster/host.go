package testcluster

import (
	"context"
	"net"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"
)

// Host is a separate network environment for one broker. The broker's clients run on the same host
// and reach it over loopback.
type Host struct {
	// Address is the IP address at which other hosts reach this one.
	Address string
	// Enter is the command prefix that runs a program on the host.
	Enter []string
	// Dial connects from the host.
	Dial func(ctx context.Context, network, address string) (net.Conn, error)
}

// hostAddresses returns the AMQP, HTTP and backbone addresses of each host's broker.
func hostAddresses(hosts []Host) (addresses []string) {
	for _, h := range hosts {
		addresses = append(addresses, "127.0.0.1:5672", "127.0.0.1:15672", net.JoinHostPort(h.Address, "6222"))
	}
	return addresses
}

// Move assigns the broker to another host. The broker's process runs there after the next Launch,
// but its clients dial from the new host immediately.
func (b *Broker) Move(to Host) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.mu.host = to
}

// host returns the broker's current host; the zero Host means this machine.
func (b *Broker) host() Host {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.mu.host
}

// dial connects from the broker's host.
func (b *Broker) dial(ctx context.Context, network, address string) (net.Conn, error) {
	if host := b.host(); host.Dial != nil {
		return host.Dial(ctx, network, address)
	}
	return new(net.Dialer).DialContext(ctx, network, address)
}

// Dial opens an AMQP connection to the broker.
func (b *Broker) Dial(config amqp091.Config) (*amqp091.Connection, error) {
	config.Dial = func(network, address string) (net.Conn, error) {
		ctx, cancel := context.WithTimeout(context.Background(), dialTime)
		defer cancel()
		connection, err := b.dial(ctx, network, address)
		if err == nil {
			err = connection.SetDeadline(time.Now().Add(dialTime)) // The AMQP library clears the deadline after the handshake.
		}
		return connection, err
	}
	return amqp091.DialConfig(b.URL(), config)
}
