package backbone

import (
	"context"
	"errors"
	"math"
	"sync/atomic"

	"github.com/nats-io/nats.go"

	"github.com/mirrormq/mirrormq/internal/base/longlock"
)

// externalCarrier is the carrier for Config.NATS.
type externalCarrier struct{}

func (externalCarrier) start(b *Backbone) error {
	b.uplink = newUplink(b)
	return nil
}

func (externalCarrier) connect(c *conn) (natsConn, error) { return c.b.uplink.remotes[c.class], nil }

func (externalCarrier) ask(ctx context.Context, c Config, _ []string, request []byte) ([]byte, error) {
	return askNATS(ctx, c, request)
}

// openInbox uses the server of the hellos, because that one reaches the most peers.
func (externalCarrier) openInbox(b *Backbone, subject string) (inbox, error) {
	beats := b.uplink.remotes[Beats].link.Load()
	if beats == nil {
		return nil, nats.ErrDisconnected
	}
	link, err := b.uplink.dialer.dial(context.Background(), beats.server, "asks other brokers",
		nats.ErrorHandler(b.conns[Beats].failedExternal), nats.SyncQueueLen(maxReplies))
	if err != nil {
		return nil, err
	}
	return newNATSInbox(&b.config, link.Conn, subject)
}

// remote is one traffic class's connection to the external NATS servers. The uplink gives it a link, and replaces that.
type remote struct {
	c    *conn
	link atomic.Pointer[natsLink] // nil while there is none
	// receiving is held while a frame is handled, because each subscription of each link has a goroutine of its own.
	receiving longlock.Mutex
}

// use takes a link, and subscribes to this broker's messages and to NATS's "no responders" replies.
func (r *remote) use(link *natsLink) error {
	if limit := link.MaxPayload(); limit > 0 {
		r.c.b.serverPayload.Store(limit)
	}
	r.link.Store(link)
	return r.subscribe(link.Conn)
}

// drop closes the link, if there is one, and breaks the class's lanes.
func (r *remote) drop() {
	link := r.link.Swap(nil)
	if link == nil {
		return
	}
	link.close()
	if !r.c.b.closing.Load() && r.c.b.enter() {
		defer r.c.b.exit()
		r.c.out.lostAll("the connection to NATS is lost")
	}
}

// subscribeToFrames subscribes to this broker's frames among some subjects, unless those are nil.
func (r *remote) subscribeToFrames(nc *nats.Conn, s *subjects) error {
	if s == nil {
		return nil
	}
	c, config := r.c, &r.c.b.config
	sub, err := nc.Subscribe(s.ownSubject(c.class), func(m *nats.Msg) {
		r.receiving.Lock()
		defer r.receiving.Unlock()
		c.receiveExternal(nc, m)
	})
	if err != nil {
		return err
	}
	// NATS silently drops messages beyond this limit. Config.Transit keeps the lanes below the limit,
	// and datagrams have their own bound. A lane detects a dropped frame as a gap.
	limit := int64(config.Transit+2*config.MaxPayload+maxDatagramBytes) * maxBrokers
	return sub.SetPendingLimits(-1, int(min(limit, math.MaxInt)))
}

func (r *remote) subscribe(nc *nats.Conn) error {
	c, config := r.c, &r.c.b.config
	for _, s := range []*subjects{c.b.uplink.mark.Load().subjects, c.b.subjects} {
		if err := r.subscribeToFrames(nc, s); err != nil {
			return err
		}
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
	_, err := nc.Subscribe(c.b.noRespondersSubject(c.class), func(m *nats.Msg) {
		if len(m.Data) == 0 && m.Header.Get("Status") == "503" {
			c.noResponders(m.Subject)
		}
	})
	return err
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
	b, link := r.c.b, r.link.Load()
	switch {
	case link == nil:
		return nats.ErrDisconnected
	case i.isReply:
		return b.config.publishProved(link.Conn, i.subject, i.reply, i.bytes)
	case kind(i.bytes[0]).holdsHello():
		hello := b.config.proved(link.Conn, i.subject, i.reply, i.bytes)
		if hello.Header != nil {
			hello.Header.Set(markHeader, b.uplink.mark.Load().header)
		}
		return link.PublishMsg(hello)
	}
	ours := i.to & b.gate.kin.Load()
	if ours == 0 {
		return link.PublishRequest(i.subject, i.reply, i.bytes)
	}
	err := link.PublishRequest(b.uplink.mark.Load().subjects.subject(r.c.class, ours), i.reply, i.bytes)
	if others := i.to &^ ours; err == nil && others != 0 {
		return link.PublishRequest(b.subject(r.c.class, others), i.reply, i.bytes)
	}
	return err
}

// flush does nothing. nats.go flushes on a goroutine of its own, and calling its Flush method would
// wait for the server's answer.
func (r *remote) flush() error { return nil }

// close does nothing, because the uplink owns the link.
func (r *remote) close() {}
