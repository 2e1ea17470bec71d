package backbone

import (
	"context"
	"math/bits"
	"sync"
	"sync/atomic"
	"time"

	"github.com/mirrormq/mirrormq/internal/base"
)

// Releases up to 0.7.0 talk plain text, and log in with a password that an eavesdropper can reuse. A cluster leaves
// that behind in one direction:
//
//	PlainNever ──► PlainAllowed ──► PlainEnded
//	     └──────────────────────────────▲
//
// A NATS server talks either TLS or plain text on all its routes. While plain text is allowed, the server talks plain
// text, and a relay in front of it also takes TLS (relay.go). So a broker at another stage can dial it. A change of the
// stage restarts the server.
//
// Brokers also take over a later stage from each other. So a broker that has lost its data during the upgrade reaches the
// old members, and one that has missed the end of the upgrade follows. Only a finished TLS handshake proves a stage: a
// plain answer never makes a broker talk plain text. The accepting end names its stage as the handshake's application
// protocol, and a probe names its own in its login.

// Stage says whether a broker with a secret may talk plain text. Its values are stored, and sent to other brokers.
type Stage string

// The stages, in their order.
const (
	// PlainNever is the stage of a broker that knows of no member with an old release.
	PlainNever Stage = "plain-never"
	// PlainAllowed is the stage of a broker whose cluster may have such members.
	PlainAllowed Stage = "plain-allowed"
	// PlainEnded is the stage of a broker whose cluster can't have such members any more.
	PlainEnded Stage = "plain-ended"
)

const (
	// switchPause separates the restarts of the brokers' servers when plain text ends, so that a majority stays connected.
	switchPause = time.Second
	// A broker announces that restart several times, with helloEvery after each, because a frame may be lost.
	switchAnnouncements = 3
	// switchGrace is how long after an announcement a lost route doesn't suggest the end of a broker.
	switchGrace = 5 * time.Second
)

// Transition holds a broker's Stage. Any goroutine may call its methods. A nil Transition is at PlainEnded.
type Transition struct {
	current atomic.Value // a Stage
	changed chan struct{}
	moving  sync.Mutex // held during a change
	save    func(Stage)
}

// NewTransition returns a Transition at the given stage. It calls save with each later stage, before that takes effect.
func NewTransition(first Stage, save func(Stage)) *Transition {
	t := &Transition{changed: make(chan struct{}, 1), save: save}
	t.current.Store(first)
	return t
}

func (t *Transition) stage() Stage {
	if t == nil {
		return PlainEnded
	}
	return t.current.Load().(Stage)
}

// Advance moves to a later stage. It ignores any other value.
func (t *Transition) Advance(to Stage) {
	if t.stage() == PlainEnded || (to != PlainAllowed && to != PlainEnded) {
		return
	}
	t.moving.Lock()
	defer t.moving.Unlock()
	if now := t.stage(); now == to || now == PlainEnded {
		return
	}
	t.save(to)
	t.current.Store(to)
	select {
	case t.changed <- struct{}{}:
	default:
	}
}

// changes returns a channel that signals a new stage to one receiver.
func (t *Transition) changes() <-chan struct{} {
	if t == nil {
		return nil
	}
	return t.changed
}

// allowsPlain reports whether a broker talks plain text although it has a secret.
func (c Config) allowsPlain() bool {
	return c.encryptsBySecret() && c.Transition.stage() == PlainAllowed
}

// switchDelay returns how long this broker waits before its server follows a new stage.
func (b *Backbone) switchDelay() time.Duration {
	if b.config.allowsPlain() {
		return 0
	}
	earlier := b.roster().set & (1<<b.self - 1)
	return time.Duration(bits.OnesCount64(earlier)) * switchPause
}

// followStage restarts the server if it doesn't fit the stage. REQUIRES: called by watchRoutes.
func (b *Backbone) followStage(ctx context.Context) {
	wasPlain := embeddedOf(b).allowsPlain
	if wasPlain == b.config.allowsPlain() {
		return
	}
	if wasPlain { // In the other direction, the peers may have a release that doesn't know the announcement.
		b.announceSwitch(ctx)
	}
	b.restartEmbedded()
}

// announceSwitch prepares both ends of each route for the restart, which would look like a kill of the other end.
func (b *Backbone) announceSwitch(ctx context.Context) {
	for range switchAnnouncements {
		for _, n := range b.roster().others {
			if b.epochs[n].Load() != 0 {
				b.noteSwitch(n)
				b.control(Beats, n, kindSwitch, control{})
			}
		}
		if base.Sleep(ctx, helloEvery) != nil {
			return
		}
	}
}

// noteSwitch records that the route to peer n is about to close, because one of its ends switches to encryption.
func (b *Backbone) noteSwitch(n uint8) { b.switches[n].Store(int64(time.Since(b.began) + switchGrace)) }

// IsSwitching reports whether this broker or a peer has just announced its switch to encryption. The peer then goes
// down for a moment, although it lives. The result is false if the peer has announced its stop.
func (b *Backbone) IsSwitching(peer string) bool {
	n, ok := b.other(peer)
	return ok && !b.left[n].Load() && time.Since(b.began) < time.Duration(b.switches[n].Load())
}

// learnStage probes peer n once after it has come up, because the server's own routes don't report a stage. The last
// argument holds the peer's epoch at the previous probe.
func (b *Backbone) learnStage(ctx context.Context, n uint8, probed *uint64) {
	epoch := b.epochs[n].Load()
	if !b.config.encryptsBySecret() || b.config.Transition.stage() != PlainNever || epoch == 0 || epoch == *probed {
		return
	}
	if probe, err := openRoute(ctx, b.config, b.roster().addresses[n]); err == nil {
		_ = probe.Close()
		*probed = epoch
	}
}

// logProtection tells the operator whether the routes of a new server are encrypted.
func (e *embedded) logProtection(c Config) {
	switch {
	case c.TLS != nil:
		c.Logger.Info("the traffic between brokers is encrypted", "with", "certificates")
	case e.allowsPlain:
		c.Logger.Warn("the traffic between brokers is plain text until all brokers and standbys are upgraded from 0.7.0")
	case c.Secret != "":
		c.Logger.Info("the traffic between brokers is encrypted", "with", "the cluster secret")
	default:
		c.Logger.Info("the traffic between brokers is plain text on loopback: the cluster has no secret")
	}
}
