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
	"slices"
	"strings"
	"time"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/host/pulse"
)

// This file, server_log.go and foreign_texts.go hold all code that relies on internals of nats-server 2.15. The tests
// run the real server, and fail if another version changes these log texts or behaviors.
//
//  1. serverLogger reads log texts, because no callback or event reports a closed or refused route.
//     Without those texts, a killed leader would be noticed only at the next hello (the periodic
//     sign of life between brokers), up to 100 ms later.
//     Test: TestTheServerLogsClosedAndRefusedRoutes.
//  2. watchRoutes restarts a server that keeps a dead route, because no API call removes such a route.
//     Test: TestDeadRegisteredRouteIsReplaced.
//  3. watchDials finds "forgotten" brokers, which the server has silently stopped dialing.
//     Test: TestPeerIsRedialedAfterStaleDNSAnswers.
//  4. The type route speaks NATS's server-to-server protocol, because a broker's backbone address
//     accepts no other protocol.
//     Tests: TestOneBrokerAnswersAJoinRequest, TestAskReportsRefusalsAtOnce.

const (
	// routeCheck is the interval between checks for dead routes and forgotten brokers. A problem must
	// show in deadChecks consecutive checks. In a single check, a closing route looks dead, and a
	// paused broker that is about to be redialed looks forgotten.
	routeCheck = 500 * time.Millisecond
	deadChecks = 4
	// forgottenChecks is the number of checks (5 s in all) during which the backbone lets a busy server
	// dial by itself. The backbone waits, because a redial closes the routes that the server has
	// already rebuilt.
	forgottenChecks = 10
	// idleRouteCheck replaces routeCheck while all peers are up.
	idleRouteCheck = 2 * time.Second
	// startPause is the time between attempts to start the server.
	startPause = time.Second
)

// checkInterval returns the time until the next check of the routes.
func (b *Backbone) checkInterval() time.Duration {
	if slices.ContainsFunc(b.roster().others, func(n uint8) bool { return b.epochs[n].Load() == 0 }) {
		return routeCheck
	}
	return idleRouteCheck
}

// watchRoutes makes all changes to the running server. It updates the routes when a broker's address
// changes, redials lost and forgotten brokers, and restarts the server if the server has a dead route.
//
// The server checks a new route connection and registers it later. If the connection closes in
// between, as happens on an overloaded machine, it stays registered as a dead route. The server then
// refuses every later connection of that class to the same broker as a duplicate. Only a restart
// removes the dead route. A restarted server has a new id, so a restart also helps if the dead route
// is in the peer's server.
func (b *Backbone) watchRoutes() {
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	forgotten := make(chan string)
	b.watching.Go(func() { b.watchDials(ctx, forgotten) })
	ticker := pulse.New(routeCheck)
	defer ticker.Stop()
	var redialed [maxBrokers]time.Time
	var found map[uint64]int // by route: the number of consecutive checks in which it was dead
	var switchDue <-chan time.Time
	for {
		select {
		case <-ticker.C:
		case <-b.config.Transition.changes():
			switchDue = time.After(b.switchDelay())
			continue
		case <-switchDue:
			b.followStage(ctx)
			continue
		case name := <-forgotten:
			err := embeddedOf(b).redial(name)
			b.config.Logger.Warn("dialing a broker again: the NATS server had stopped dialing it, which happens after a name has resolved to the wrong host", "broker", name, "err", err)
			continue
		case n := <-b.lostRoutes:
			b.redialLost(ctx, n, &redialed[n])
			continue
		case <-b.members.stop:
			return
		}
		before := found
		found = make(map[uint64]int)
		for _, r := range embeddedOf(b).deadRoutes() {
			if found[r.Rid] = before[r.Rid] + 1; found[r.Rid] == deadChecks {
				b.config.Logger.Warn("restarting the NATS server: a closed route to a broker is still registered and blocks new ones",
					"broker", r.RemoteName, "class", r.Account)
				b.restartEmbedded()
				break
			}
		}
		if err := embeddedOf(b).updateRoutes(b.config.Name, b.roster()); err != nil {
			b.config.Logger.Error("the NATS server keeps dialing an address that a broker no longer uses", "err", err)
		}
		if err := embeddedOf(b).updatePings(len(b.roster().others), b.config.routeGrace()); err != nil {
			b.config.Logger.Warn("the NATS server keeps its former interval of pings", "err", err)
		}
		if len(found) == 0 {
			ticker.Next(b.checkInterval())
		} else {
			ticker.Next(routeCheck)
		}
	}
}

// deadRoutes returns the registered routes of any class that no longer have a socket.
func (e *embedded) deadRoutes() (dead []*server.RouteInfo) {
	routes, err := e.Routez(nil)
	if err != nil {
		return nil // The call never fails.
	}
	for _, r := range routes.Routes {
		// Skip the default account's routes, which are unused. Also skip the routes that the function Ask
		// opens: their names are never reused, so they block no later route.
		if r.IP == "" && r.Account != "" && !strings.HasPrefix(r.RemoteName, askerName) {
			dead = append(dead, r)
		}
	}
	return dead
}

// restartEmbedded starts a new server at the same address. All lanes break. This broker's own
// connections to the server reconnect by themselves.
func (b *Backbone) restartEmbedded() {
	listen := b.Addr()
	embeddedOf(b).stop()
	for {
		err := b.startEmbedded(listen)
		if err == nil {
			return
		}
		b.config.Logger.Error("no other broker can be reached: the NATS server does not start", "err", err)
		pause := time.NewTimer(startPause)
		select {
		case <-pause.C:
		case <-b.members.stop:
			pause.Stop()
			return
		}
	}
}

// watchDials reports brokers that the server has stopped dialing, and logs names that don't
// resolve. It has its own goroutine, because it waits for hosts that may not answer.
//
// While brokers change addresses, a name may resolve to this broker or to a peer that already has a
// route. The server closes such a connection as a duplicate and never resolves the name again. If
// the named broker's server has also stopped dialing, the two brokers wait for each other forever.
func (b *Backbone) watchDials(ctx context.Context, forgotten chan<- string) {
	ticker := pulse.New(routeCheck)
	defer ticker.Stop()
	var warned [maxBrokers]time.Time
	var logins [maxBrokers]int
	var probed [maxBrokers]uint64
	for ; ; ticker.Next(b.checkInterval()) {
		select {
		case <-ticker.C:
		case <-ctx.Done():
			return
		}
		for _, n := range b.roster().others {
			b.learnStage(ctx, n, &probed[n])
			is, err := b.isForgotten(ctx, n, &logins[n])
			if lookup, failed := errors.AsType[*net.DNSError](err); failed && ctx.Err() == nil && time.Since(warned[n]) > warnInterval {
				warned[n] = time.Now()
				b.config.Logger.Warn("the name of another broker can't be resolved yet: retrying", "host", lookup.Name, "err", lookup)
			}
			if is {
				select {
				case forgotten <- b.name(n):
				case <-ctx.Done():
				}
			}
		}
	}
}

// isForgotten reports whether the server lacks a route to broker n, although that broker has
// accepted our login forgottenChecks times. The error says why a login failed.
//
// The caller keeps the count of accepted logins between calls. A failed login does not reset the count,
// because on a busy machine some logins always time out.
func (b *Backbone) isForgotten(ctx context.Context, n uint8, logins *int) (bool, error) {
	for {
		r, s := b.roster(), embeddedOf(b)
		if !s.atStart.has(n) || b.isLinkedDirectly(n) || s.hasRoutes(r.names[n]) {
			*logins = 0
			return false, nil // Either the peer is responsible for dialing, or a direct route to it exists.
		}
		if *logins == forgottenChecks {
			*logins = 0
			return true, nil
		}
		probe, err := openRoute(ctx, b.config, r.addresses[n])
		if err != nil {
			return false, err
		}
		_ = probe.Close()
		if probe.broker != r.names[n] || base.Sleep(ctx, routeCheck) != nil {
			return false, nil
		}
		*logins++
	}
}

// askerName is the prefix of the server name that Ask's routes use.
const askerName = "asks-to-join-"

// route is a connection to a broker's NATS server. It behaves like another server of that cluster
// (docs.nats.io, "NATS Cluster Protocol"). Ask uses a route, for the class Beats only, instead of
// running a server. With its own route, Ask can wait until the connection is registered before closing
// it. A connection closed earlier may stay registered forever (see watchRoutes), and the other broker
// would have to break all its lanes to clear that registration.
type route struct {
	net.Conn
	broker  string // the name that the other end announced
	cluster string
	id      string
	r       *bufio.Reader
}

// openRoute connects and logs in. The other server does not register the connection yet.
func openRoute(ctx context.Context, c Config, address string) (*route, error) {
	secure, err := c.routeTLS()
	if err != nil {
		return nil, err
	}
	r, err := openRouteWith(ctx, c, address, secure)
	if errors.Is(err, errPlain) && c.allowsPlain() {
		return openRouteWith(ctx, c, address, nil)
	}
	return r, err
}

// openRouteWith is like openRoute, with the given settings for TLS, or with none.
func openRouteWith(ctx context.Context, c Config, address string, secure *tls.Config) (*route, error) {
	ctx, cancel := context.WithTimeout(ctx, reachTime)
	defer cancel()
	conn, err := new(net.Dialer).DialContext(ctx, "tcp", address)
	if err != nil {
		return nil, err
	}
	if secure != nil {
		conn = tls.Client(conn, secure)
	}
	r := &route{Conn: conn, cluster: c.Cluster, id: askerName + rand.Text(), r: bufio.NewReaderSize(conn, readBytes)}
	defer r.until(ctx)()
	if err := r.logIn(ctx, c); err != nil {
		_ = conn.Close()
		return nil, err
	}
	return r, nil
}

// The until method makes reads and writes fail once ctx ends. The returned function stops watching ctx.
func (r *route) until(ctx context.Context) (release func()) {
	_ = r.SetDeadline(time.Time{})
	stop := context.AfterFunc(ctx, func() { _ = r.SetDeadline(time.Unix(1, 0)) })
	return func() { stop() }
}

// handshake begins TLS, and takes over the stage that the other end has thereby proved.
func handshake(ctx context.Context, c Config, conn *tls.Conn) error {
	err := conn.HandshakeContext(ctx)
	switch {
	case err == nil:
		c.Transition.Advance(Stage(conn.ConnectionState().NegotiatedProtocol))
		return nil
	case plainVerb(err) != "":
		return refusal{errPlain}
	case unknownKey.isIn(err.Error()) && c.TLS != nil:
		return refusal{errors.New("it has no certificate: give --cluster-tls-cert to all brokers, or to none")}
	case unknownKey.isIn(err.Error()):
		return refusal{errWrongSecret}
	case ctx.Err() != nil:
		return errors.New("it listens and says nothing")
	}
	return markPermanent(ctx, err)
}

func (r *route) logIn(ctx context.Context, c Config) error {
	secure, isSecure := r.Conn.(*tls.Conn)
	if isSecure {
		if err := handshake(ctx, c, secure); err != nil {
			return err
		}
	}
	line, err := readLine(r.r)
	var remote server.Info
	switch text, is := bytes.CutPrefix(line, []byte("INFO ")); {
	case err != nil && ctx.Err() != nil && !isSecure:
		return errors.New("it listens and says nothing: does it want a cluster secret, or TLS?")
	case err != nil:
		return markPermanent(ctx, err)
	case !is || json.Unmarshal(text, &remote) != nil:
		return errors.New("it is not a broker's backbone address")
	case remote.Cluster != c.Cluster:
		return refusal{fmt.Errorf("it belongs to the cluster %q, not %q", remote.Cluster, c.Cluster)}
	}
	r.broker = remote.Name
	hello := map[string]any{"name": r.id, "cluster": c.Cluster, "headers": true, "version": c.Transition.stage()} // See routeLogin.Check.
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
	if isInterruption(err) || (ctx.Err() != nil && !refusedByTLS.isIn(err.Error())) {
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
// lines. It passes any other line that it reads to the callback, unless the callback is nil.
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
		case string(verb) == "-ERR" && wrongSecret.isIn(string(rest)):
			return nil, refusal{errWrongSecret}
		case string(verb) == "-ERR":
			return nil, errors.New(string(bytes.Trim(rest, "'")))
		default:
			return line, nil
		}
	}
}

// register registers the connection as a route of the class Beats, and reports whether the other
// broker subscribes to the given subject.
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
