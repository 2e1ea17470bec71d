package backbone

import (
	"bufio"
	"bytes"
	"context"
	"crypto/rand"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"strings"
	"time"

	"github.com/nats-io/nats-server/v2/server"
)

// askerName is the prefix of the server name that Ask's routes use.
const askerName = "asks-to-join-"

// route is a connection to a broker's NATS server that behaves like another server of its cluster
// (docs.nats.io, "NATS Cluster Protocol"). Ask uses one, for the class Beats only, instead of
// running a server. This lets Ask wait until the connection is registered before closing it. A
// connection closed earlier may stay registered forever (see watchRoutes), and a broker of an
// earlier release would break all its links to clear it.
type route struct {
	net.Conn
	address string
	cluster string
	id      string
	r       *bufio.Reader
}

// openRoute connects and logs in. The other server does not register the connection yet.
func openRoute(ctx context.Context, c Config, address string) (*route, error) {
	ctx, cancel := context.WithTimeout(ctx, reachTime)
	defer cancel()
	conn, err := new(net.Dialer).DialContext(ctx, "tcp", address)
	if err != nil {
		return nil, err
	}
	if c.TLS != nil {
		conn = tls.Client(conn, c.TLS.Link())
	}
	r := &route{Conn: conn, address: address, cluster: c.Cluster, id: askerName + rand.Text(), r: bufio.NewReaderSize(conn, readBytes)}
	defer r.until(ctx)()
	if err := r.logIn(ctx, c); err != nil {
		_ = conn.Close()
		return nil, err
	}
	return r, nil
}

// until makes reads and writes fail once ctx ends. Calling release detaches ctx.
func (r *route) until(ctx context.Context) (release func()) {
	_ = r.SetDeadline(time.Time{})
	stop := context.AfterFunc(ctx, func() { _ = r.SetDeadline(time.Unix(1, 0)) })
	return func() { stop() }
}

func (r *route) logIn(ctx context.Context, c Config) error {
	if t, ok := r.Conn.(*tls.Conn); ok {
		if err := t.HandshakeContext(ctx); err != nil {
			return markPermanent(ctx, err)
		}
	}
	line, err := readLine(r.r)
	var remote server.Info
	switch text, is := bytes.CutPrefix(line, []byte("INFO ")); {
	case err != nil && ctx.Err() != nil && c.TLS == nil:
		return errors.New("it listens and says nothing: does it want TLS?")
	case err != nil:
		return markPermanent(ctx, err)
	case !is || json.Unmarshal(text, &remote) != nil:
		return errors.New("it is not a broker's backbone address")
	case remote.Cluster != c.Cluster:
		return refusal{fmt.Errorf("it belongs to the cluster %q, not %q", remote.Cluster, c.Cluster)}
	}
	hello := map[string]any{"name": r.id, "cluster": c.Cluster, "headers": true}
	if c.TLS == nil || c.Secret != "" {
		hello["user"], hello["pass"] = routeUser, routePassword(c.Cluster, c.Secret)
	}
	if err := r.say("CONNECT", hello); err != nil {
		return err
	}
	return r.flush(nil)
}

// markPermanent marks certificate and other TLS errors as permanent refusals. It returns network errors,
// and errors after ctx has ended, unchanged.
func markPermanent(ctx context.Context, err error) error {
	var network net.Error
	if remote := strings.Contains(err.Error(), "remote error: tls"); !remote && (ctx.Err() != nil || errors.As(err, &network) || errors.Is(err, io.EOF)) {
		return err
	}
	return refusal{err}
}

func (r *route) say(verb string, content any) error {
	text, err := json.Marshal(content)
	if err == nil {
		_, err = fmt.Fprintf(r, "%s %s\r\n", verb, text)
	}
	return err
}

// flush sends PING and waits for PONG, which proves that the server has processed all earlier
// lines. Other lines are passed to heard.
func (r *route) flush(heard func(line []byte)) error {
	if _, err := io.WriteString(r, "PING\r\n"); err != nil {
		return err
	}
	for {
		line, err := r.line()
		switch {
		case err != nil:
			return err
		case string(line) == "PONG":
			return nil
		case heard != nil:
			heard(line)
		}
	}
}

// line returns the next protocol line. It answers PING and turns -ERR into an error.
func (r *route) line() ([]byte, error) {
	for {
		line, err := readLine(r.r)
		switch verb, rest, _ := bytes.Cut(line, []byte(" ")); {
		case err != nil:
			return nil, err
		case string(verb) == "PING":
			if _, err := r.Write(pong); err != nil {
				return nil, err
			}
		case string(verb) == "-ERR" && bytes.Contains(rest, []byte("Authorization")):
			return nil, refusal{errors.New("the cluster has a different secret")}
		case string(verb) == "-ERR":
			return nil, errors.New(string(bytes.Trim(rest, "'")))
		default:
			return line, nil
		}
	}
}

// register registers the connection as a route of the class Beats, and reports whether the broker
// subscribes to subject.
func (r *route) register(ctx context.Context, subject string) (takes bool, err error) {
	ctx, cancel := context.WithTimeout(ctx, quietFor)
	defer cancel()
	defer r.until(ctx)()
	const noGossip = 1 // Don't announce this route to the other servers.
	if err := r.say("INFO", server.Info{
		ID: r.id, Name: r.id, Cluster: r.cluster, Headers: true, Proto: 1, Host: "127.0.0.1", Port: 1,
		RoutePoolSize: 1, RouteAccount: Beats.String(), GossipMode: noGossip,
	}); err != nil {
		return false, err
	}
	err = r.flush(func(line []byte) { takes = takes || string(line) == "RS+ "+subject })
	return takes, err
}

// ask sends a request, and returns the answer.
func (r *route) ask(ctx context.Context, subject string, request []byte) ([]byte, error) {
	takes, err := r.register(ctx, subject)
	if err != nil {
		return nil, err
	}
	if !takes {
		return nil, errors.New("it accepts no join requests: its release is too old, or it is not ready yet")
	}
	inbox := subject + "." + r.id
	message := fmt.Appendf(nil, "RS+ %s\r\nRMSG %s %s %d\r\n%s\r\n", inbox, subject, inbox, len(request), request)
	sent := false
	return awaitAnswer(ctx, func(ctx context.Context) ([]byte, error) {
		defer r.until(ctx)()
		if !sent {
			if _, err := r.Write(message); err != nil {
				return nil, err
			}
			sent = true
		}
		return r.message()
	})
}

// message returns the payload of the next RMSG.
func (r *route) message() ([]byte, error) {
	for {
		line, err := r.line()
		if err != nil {
			return nil, err
		}
		rest, is := bytes.CutPrefix(line, []byte("RMSG "))
		if !is {
			continue
		}
		size, err := payloadSize(rest)
		if err != nil {
			return nil, err
		}
		message := make([]byte, size+len(lineEnd))
		_, err = io.ReadFull(r.r, message)
		return message[:size], err
	}
}
