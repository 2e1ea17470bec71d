// Package peer has the built-in brokers that the load generator compares MirrorMQ with: a NATS server
// with JetStream, and a null broker. Each broker serves until its context ends. Package launch starts
// each broker in its own process, so that the broker's resource use can be measured.
package peer

import (
	"context"
	"fmt"
	"log/slog"
	"net"
	"net/url"
	"strconv"
	"time"

	"github.com/nats-io/nats-server/v2/server"
)

// JetStreamConfig says where a NATS server listens and keeps its streams.
type JetStreamConfig struct {
	// Name is the server's name, unique in its cluster.
	Name string
	// Data is the directory in which the server stores its streams.
	Data string
	// Listen is the address for clients, and HTTP is the address for monitoring.
	Listen, HTTP string
	// Cluster is this server's route address, and Routes lists the route addresses of all members.
	// Both are empty for a single server.
	Cluster string
	Routes  []string
	// SyncAlways makes the server sync each write before it replies.
	SyncAlways bool
	Logger     *slog.Logger
}

// JetStream runs a NATS server until ctx ends. It uses the server's defaults, except for the
// settings in c and a message size limit of 8 MiB instead of 1 MiB.
func JetStream(ctx context.Context, c JetStreamConfig) error {
	options, err := c.options()
	if err != nil {
		return err
	}
	s, err := server.NewServer(options)
	if err != nil {
		return fmt.Errorf("peer: nats server: %w", err)
	}
	s.SetLoggerV2(natsLogger{c.Logger}, false, false, false)
	s.Start()
	defer s.WaitForShutdown()
	defer s.Shutdown()
	if !s.ReadyForConnections(30 * time.Second) {
		return fmt.Errorf("peer: nats server does not listen at %s", c.Listen)
	}
	<-ctx.Done()
	return nil
}

func (c JetStreamConfig) options() (*server.Options, error) {
	o := &server.Options{
		ServerName: c.Name, NoSigs: true, MaxPayload: 8 << 20,
		JetStream: true, StoreDir: c.Data, SyncAlways: c.SyncAlways,
	}
	for _, place := range []struct {
		address string
		host    *string
		port    *int
	}{
		{c.Listen, &o.Host, &o.Port}, {c.HTTP, &o.HTTPHost, &o.HTTPPort}, {c.Cluster, &o.Cluster.Host, &o.Cluster.Port},
	} {
		if place.address == "" {
			continue
		}
		host, port, err := net.SplitHostPort(place.address)
		if err == nil {
			*place.host = host
			*place.port, err = strconv.Atoi(port)
		}
		if err != nil {
			return nil, fmt.Errorf("peer: address %q: %w", place.address, err)
		}
	}
	if c.Cluster != "" {
		o.Cluster.Name = "bench"
	}
	for _, route := range c.Routes {
		o.Routes = append(o.Routes, &url.URL{Scheme: "nats", Host: route})
	}
	return o, nil
}

// natsLogger forwards the server's log to slog.
type natsLogger struct{ log *slog.Logger }

func (l natsLogger) Noticef(format string, v ...any) { l.log.Debug(fmt.Sprintf(format, v...)) }
func (l natsLogger) Warnf(format string, v ...any)   { l.log.Warn(fmt.Sprintf(format, v...)) }
func (l natsLogger) Fatalf(format string, v ...any)  { l.log.Error(fmt.Sprintf(format, v...)) }
func (l natsLogger) Errorf(format string, v ...any)  { l.log.Error(fmt.Sprintf(format, v...)) }
func (l natsLogger) Debugf(string, ...any)           {}
func (l natsLogger) Tracef(string, ...any)           {}
