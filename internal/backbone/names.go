package backbone

import (
	"bufio"
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/nats-io/nats-server/v2/server"
)

const (
	// dialEvery is an upper bound on the time between the server's attempts to dial a route.
	dialEvery = 5 * time.Second
	// findTime is the timeout for a dialed broker to send its name.
	findTime = time.Second
	// warnInterval is how often the log says that a name can't be resolved.
	warnInterval = 30 * time.Second
)

// awaitAddress waits until the host name in the listen address resolves to this machine. DNS may
// lag when many machines start at once or get new addresses.
func awaitAddress(ctx context.Context, address string, logger *slog.Logger) error {
	host, _, _ := net.SplitHostPort(address) // It was validated.
	ticker := time.NewTicker(startPause)
	defer ticker.Stop()
	warned := time.Time{}
	for {
		l, err := new(net.ListenConfig).Listen(ctx, "tcp", address)
		if err == nil {
			return l.Close()
		}
		if !Awaits(address, err) {
			return nil // Starting the server will report the error.
		}
		if time.Since(warned) > warnInterval {
			logger.Warn("waiting until the name in this broker's backbone address resolves to this machine", "host", host, "err", err)
			warned = time.Now()
		}
		select {
		case <-ticker.C:
		case <-ctx.Done():
			return fmt.Errorf("backbone: waiting for the address of %s: %w", host, ctx.Err())
		}
	}
}

// Awaits reports whether a broker waits and retries when listening on address fails with err.
func Awaits(address string, err error) bool {
	host, _, _ := net.SplitHostPort(address)
	var unresolved *net.DNSError
	return host != "" && net.ParseIP(host) == nil && (errors.As(err, &unresolved) || errors.Is(err, syscall.EADDRNOTAVAIL))
}

// dials records when the server last dialed each broker. The server reveals this only in its log.
type dials struct {
	logger *slog.Logger
	mu     struct {
		sync.Mutex
		last   map[string]time.Time // by host
		warned map[string]time.Time // by host: when a failed lookup was last logged
	}
}

func newDials(logger *slog.Logger) *dials {
	d := &dials{logger: logger}
	d.mu.last, d.mu.warned = make(map[string]time.Time), make(map[string]time.Time)
	return d
}

// watch inspects a line of the server's log.
func (d *dials) watch(format string, args []any) {
	if len(args) != 2 {
		return
	}
	switch format {
	case "Trying to connect to route on %s (%s)":
		if host, _, err := net.SplitHostPort(fmt.Sprint(args[0])); err == nil {
			d.note(host)
		}
	case "Error trying to connect to route (attempt %v): %v":
		var host string
		text := fmt.Sprint(args[1])
		if n, _ := fmt.Sscanf(text, "lookup for host %q:", &host); n == 1 {
			d.note(host)
			_, why, _ := strings.Cut(text, ": ")
			d.unresolved(host, why)
		}
	}
}

func (d *dials) note(host string) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.mu.last[host] = time.Now()
}

func (d *dials) unresolved(host, why string) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if time.Since(d.mu.warned[host]) > warnInterval {
		d.mu.warned[host] = time.Now()
		d.logger.Warn("the name of another broker can't be resolved yet: retrying", "host", host, "err", why)
	}
}

// ended reports whether the server has dialed a host before and has since stopped.
func (d *dials) ended(host string) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	last, ever := d.mu.last[host]
	return ever && time.Since(last) > dialEvery
}

// forgotten returns a broker that the server has stopped dialing, although there is no direct route
// to it and its host name resolves correctly. It returns "" if there is none.
//
// While brokers change addresses, a name may resolve to this broker or to a peer that already has a
// route. nats-server 2.15 closes such a connection as a duplicate and never resolves the name
// again. If the other broker has done the same, both wait forever.
func (b *Backbone) forgotten() string {
	r, s := b.roster(), b.embedded()
	for _, n := range r.others {
		name, address := r.names[n], r.addresses[n]
		if s.dialed[name] != address || b.epochs[n].Load() != 0 && !b.detours.has(n) {
			continue // The peer is connected directly, or is the side that dials.
		}
		host, _, _ := net.SplitHostPort(address)
		if s.dials.ended(host) && !s.hasRoutes(name) && b.leadsTo(address, name) {
			return name
		}
	}
	return ""
}

// hasRoutes reports whether there is a route for each class to a broker.
func (e *embedded) hasRoutes(name string) bool {
	routes, err := e.Routez(nil)
	if err != nil {
		return true // It never fails.
	}
	found := 0
	for _, r := range routes.Routes {
		if r.RemoteName == name && r.Account != "" {
			found++
		}
	}
	return found == classes
}

// leadsTo reports whether the named broker listens at address. A server sends its name on connect.
func (b *Backbone) leadsTo(address, name string) bool {
	ctx, cancel := context.WithTimeout(context.Background(), findTime)
	defer cancel()
	conn, err := new(net.Dialer).DialContext(ctx, "tcp", address)
	if err != nil {
		return false
	}
	defer conn.Close()
	if err := conn.SetDeadline(time.Now().Add(findTime)); err != nil {
		return false
	}
	if b.config.TLS != nil {
		conn = tls.Client(conn, b.config.TLS.Link())
	}
	line, err := bufio.NewReader(io.LimitReader(conn, 64<<10)).ReadString('\n')
	text, is := strings.CutPrefix(line, "INFO ")
	var info server.Info
	return err == nil && is && json.Unmarshal([]byte(text), &info) == nil && info.Name == name
}
