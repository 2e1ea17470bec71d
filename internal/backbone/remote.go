package backbone

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"log/slog"
	"math"
	"time"

	"github.com/nats-io/nats.go"
)

// externalCarrier is the carrier for Config.NATS.
type externalCarrier struct{}

func (externalCarrier) start(*Backbone) error             { return nil }
func (externalCarrier) connect(c *conn) (natsConn, error) { return newRemote(c) }

func (externalCarrier) ask(ctx context.Context, c Config, _ []string, request []byte) ([]byte, error) {
	return askNATS(ctx, c, request)
}

func (externalCarrier) openInbox(b *Backbone, subject string) (inbox, error) {
	return openNATSInbox(&b.config, b.config.NATS, subject, append(b.config.remoteTLS(),
		nats.Name("mirrormq "+b.config.Name+" asks other brokers"), nats.ErrorHandler(b.conns[Beats].failedExternal))...)
}

// remote is one traffic class's connection to the external NATS servers.
type remote struct {
	nc     *nats.Conn
	config *Config
}

// newRemote connects, and subscribes to this broker's messages and to NATS's "no responders" replies.
// If the servers are unreachable, nats.go retries in the background.
func newRemote(c *conn) (*remote, error) {
	config := c.b.config
	o := []nats.Option{
		nats.Name("mirrormq " + config.Name + " " + c.class.String()),
		nats.NoEcho(), nats.SkipSubjectValidation(),
		// Reconnect forever, even if the servers refuse the credentials: the refusal may be temporary.
		nats.MaxReconnects(-1), nats.IgnoreAuthErrorAbort(), nats.ReconnectBufSize(-1),
		nats.ReconnectWait(reconnectWait), nats.ReconnectJitter(20*time.Millisecond, 20*time.Millisecond),
		nats.DisconnectErrHandler(func(_ *nats.Conn, err error) { c.disconnected(err) }),
		nats.ReconnectErrHandler(unreachable(config.Logger, c.class)),
		nats.ConnectHandler(c.connected), nats.ReconnectHandler(c.connected),
		nats.ErrorHandler(c.failedExternal),
		nats.RetryOnFailedConnect(true), nats.Timeout(time.Second),
		nats.PingInterval(time.Second), nats.MaxPingsOutstanding(2),
	}
	nc, err := nats.Connect(config.NATS, append(o, config.remoteTLS()...)...)
	if err != nil {
		return nil, err
	}
	c.connected(nc)
	if err := c.subscribe(nc); err != nil {
		nc.Close()
		return nil, err
	}
	return &remote{nc, &c.b.config}, nil
}

// remoteTLS returns options that verify the external servers and present this broker's certificate.
func (c Config) remoteTLS() []nats.Option {
	if c.TLS == nil {
		return nil
	}
	return []nats.Option{nats.ClientTLSConfig(
		func() (tls.Certificate, error) { return *c.TLS.Certificate(), nil },
		func() (*x509.CertPool, error) { return c.TLS.Authorities(), nil },
	)}
}

// unreachable returns a handler that logs connection errors. The handler logs a new error at once,
// and a repeated error once a minute. Only the handler of one class logs, since all classes use the
// same servers and credentials. nats.go calls the handler on one goroutine.
func unreachable(logger *slog.Logger, class Class) nats.ConnErrHandler {
	last, warned := "", time.Time{}
	return func(_ *nats.Conn, err error) {
		if class != Beats || err == nil || errors.Is(err, nats.ErrNoServers) || (err.Error() == last && time.Since(warned) < time.Minute) {
			return
		}
		last, warned = err.Error(), time.Now()
		logger.Warn("can't connect to NATS: retrying", "err", err)
	}
}

func (c *conn) subscribe(nc *nats.Conn) error {
	config := c.b.config
	sub, err := nc.Subscribe(c.b.ownSubject(c.class), func(m *nats.Msg) { c.receiveExternal(nc, m) })
	if err != nil {
		return err
	}
	// NATS silently drops messages beyond this limit. Config.Transit keeps the lanes below the limit,
	// and datagrams have their own bound. A lane detects a dropped frame as a gap.
	limit := int64(config.Transit+2*config.MaxPayload+maxDatagramBytes) * maxBrokers
	if err := sub.SetPendingLimits(-1, int(min(limit, math.MaxInt))); err != nil {
		return err
	}
	if c.takesRequests() {
		asked := func(m *nats.Msg) { c.b.askedExternal(nc, m) }
		if _, err := nc.QueueSubscribe(askSubject(config.Cluster), "brokers", asked); err != nil {
			return err
		}
		// This is no queue, because a namesake in another cluster must not take the request away.
		if _, err := nc.Subscribe(askByNameSubject(config.Cluster, config.Name), asked); err != nil {
			return err
		}
	}
	_, err = nc.Subscribe(c.b.noRespondersSubject(c.class), func(m *nats.Msg) {
		if len(m.Data) == 0 && m.Header.Get("Status") == "503" {
			c.noResponders(m.Subject)
		}
	})
	return err
}

// connected is called on each connect, and records how large a frame the external server allows.
func (c *conn) connected(nc *nats.Conn) {
	if limit := nc.MaxPayload(); limit > 0 {
		c.b.serverPayload.Store(limit)
	}
}

// deniedSubjects tells the operator what to do about a violation of NATS's permissions.
const deniedSubjects = "NATS denies this broker its subjects: allow its user to publish and subscribe to mirrormq.>"

// failedExternal is like conn.failed. But each frame violates the same permission, so it logs that only once a minute.
func (c *conn) failedExternal(_ *nats.Conn, _ *nats.Subscription, err error) {
	if !errors.Is(err, nats.ErrPermissionViolation) {
		c.failed(err)
		return
	}
	c.b.gate.denials.Do(func() { c.b.config.Logger.Error(deniedSubjects, "err", err) })
}

func (r *remote) publish(i item) error {
	switch {
	case i.isReply, kind(i.bytes[0]).holdsHello():
		return r.config.publishProved(r.nc, i.subject, i.reply, i.bytes)
	case i.reply != "":
		return r.nc.PublishRequest(i.subject, i.reply, i.bytes)
	}
	return r.nc.Publish(i.subject, i.bytes)
}

// flush does nothing. nats.go flushes on a goroutine of its own, and calling its Flush method would
// wait for the server's answer.
func (r *remote) flush() error { return nil }

func (r *remote) close() { r.nc.Close() }
