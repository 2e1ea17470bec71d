package bus

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/simulation/world"
	"github.com/mirrormq/mirrormq/internal/backbone"
	"github.com/mirrormq/mirrormq/internal/base"
)

var founders = []string{"b1", "b2", "b3"}

func hostOf(name string) string    { return "127.0.1." + name[1:] }
func addressOf(name string) string { return hostOf(name) + ":6222" }

// broker is a real backbone in a process of its own. It records the calls of its handler.
type broker struct {
	*world.Process
	backbone *backbone.Backbone // only for the process itself

	mu     sync.Mutex
	events []string
}

func (b *broker) note(words ...string) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.events = append(b.events, strings.Join(words, " "))
}

// seen returns the events that begin with a prefix.
func (b *broker) seen(prefix string) []string {
	b.mu.Lock()
	defer b.mu.Unlock()
	return slices.DeleteFunc(slices.Clone(b.events), func(e string) bool { return !strings.HasPrefix(e, prefix) })
}

func (b *broker) Message(_ backbone.Class, from string, payload []byte) {
	b.note("message", from, string(payload))
}

func (b *broker) Datagram(_ backbone.Class, from string, _ []byte) { b.note("datagram", from) }

func (b *broker) LaneReset(backbone.Class, string)       {}
func (b *broker) LaneWritable(backbone.Class, string)    {}
func (b *broker) LaneBroken(c backbone.Class, to string) { b.note("broken", to, c.String()) }
func (b *broker) PeerUp(name string, _ uint64)           { b.note("up", name) }
func (b *broker) PeerDown(name string)                   { b.note("down", name) }

// rig is a world with the three founders.
type rig struct {
	*world.World
	t          *testing.T
	bus        *Bus
	detours    bool
	configure  func(*backbone.Config) // may be nil
	b1, b2, b3 *broker
}

func play(t *testing.T, detours bool, test func(*rig)) {
	world.Run(t, 1, func(w *world.World) {
		r := &rig{World: w, t: t, bus: New(w), detours: detours}
		r.startFounders()
		test(r)
	})
}

func (r *rig) startFounders() {
	r.b1, r.b2, r.b3 = r.start("b1"), r.start("b2"), r.start("b3")
	r.awaitLinks(r.b1, "b2", "b3")
	r.awaitLinks(r.b2, "b1", "b3")
	r.awaitLinks(r.b3, "b1", "b2")
}

// start starts a founder, or b4 as a broker that has joined.
func (r *rig) start(name string) *broker {
	b := &broker{}
	config := backbone.Config{
		Name: name, Founders: founders, Peers: map[string]string{name: addressOf(name)}, Slots: map[string]uint8{"b4": 3},
		Handler: b, Detours: func() bool { return r.detours },
		Answer: func(ctx context.Context, request []byte) []byte {
			b.note("asked")
			_ = base.Sleep(ctx, 6*time.Second) // Only the keepalives make the caller wait that long.
			return fmt.Appendf(nil, "%s answers %s", name, request)
		},
	}
	for _, founder := range founders {
		config.Peers[founder] = addressOf(founder)
	}
	if r.configure != nil {
		r.configure(&config)
	}
	b.Process = r.Start(hostOf(name), func(p *world.Process) {
		config.Bus = r.bus.For(p)
		var err error
		if b.backbone, err = backbone.Start(p.Context(), config); err != nil {
			r.t.Error(err)
			return
		}
		b.note("started")
		<-p.Context().Done()
		_ = b.backbone.Close()
	})
	r.awaitEvents(b, "started", 1)
	return b
}

// await returns how long it took until the condition held.
func (r *rig) await(what string, holds func() bool) time.Duration {
	began := r.Now()
	for !holds() {
		if r.Now()-began > 10*time.Second {
			r.t.Fatalf("waited in vain for %s", what)
		}
		<-time.After(time.Millisecond)
	}
	return r.Now() - began
}

func (r *rig) awaitEvents(b *broker, prefix string, count int) time.Duration {
	return r.await(fmt.Sprintf("%d × %q at %s", count, prefix, b.Host()), func() bool { return len(b.seen(prefix)) >= count })
}

// in calls do in a broker's bubble, and returns its result.
func (r *rig) in(b *broker, do func(*backbone.Backbone) bool) (result bool) {
	var mu sync.Mutex
	done := false
	b.Post(func() {
		mu.Lock()
		defer mu.Unlock()
		result = do(b.backbone)
		done = true
	})
	r.await("a turn of "+b.Host(), func() bool {
		mu.Lock()
		defer mu.Unlock()
		return done
	})
	return result
}

func (r *rig) awaitIn(b *broker, what string, holds func(*backbone.Backbone) bool) {
	r.await(what, func() bool { return r.in(b, holds) })
}

func (r *rig) awaitLinks(b *broker, peers ...string) {
	for _, peer := range peers {
		for _, class := range []backbone.Class{backbone.Beats, backbone.Replication, backbone.Gateway, backbone.Transfer} {
			r.awaitIn(b, "a link to "+peer, func(n *backbone.Backbone) bool { return n.Writable(class, peer, 0) })
		}
	}
}

func (r *rig) send(b *broker, text string, to ...string) {
	if !r.in(b, func(n *backbone.Backbone) bool { return n.SendLane(backbone.Gateway, to, []byte(text)) == nil }) {
		r.t.Fatalf("%s can't send to %v", b.Host(), to)
	}
}

// sendAndThen calls a fault while the message is in flight.
func (r *rig) sendAndThen(b *broker, text, to string, fault func()) {
	r.in(b, func(n *backbone.Backbone) bool {
		time.AfterFunc(time.Nanosecond, fault) // The clock advances only after the backbone's writer has published.
		return n.SendLane(backbone.Gateway, []string{to}, []byte(text)) == nil
	})
}

func (r *rig) expect(b *broker, prefix string, want ...string) {
	r.t.Helper()
	if got := b.seen(prefix); !slices.Equal(got, want) {
		r.t.Errorf("%s has seen %.60q, want %.60q", b.Host(), got, want)
	}
}

func TestLinksCarryMessagesInOrderToTheirRecipients(t *testing.T) {
	play(t, true, func(r *rig) {
		var want []string
		for i := range 100 {
			text := fmt.Sprint(i, strings.Repeat("x", i*500)) // The later ones take two frames.
			r.send(r.b1, text, "b2", "b3")
			want = append(want, "message b1 "+text)
		}
		r.send(r.b1, "last", "b2")
		r.awaitEvents(r.b2, "message", 101)
		r.awaitEvents(r.b3, "message", 100)
		r.expect(r.b2, "message", append(slices.Clone(want), "message b1 last")...)
		r.expect(r.b3, "message", want...)
		r.expect(r.b1, "broken")
	})
}

func TestAThirdBrokerRelaysAroundACut(t *testing.T) {
	play(t, true, func(r *rig) {
		r.Cut(hostOf("b1"), hostOf("b2"))
		r.awaitIn(r.b1, "a detour", func(n *backbone.Backbone) bool { return n.Detour("b2") == "b3" })
		<-time.After(2 * mostPatience) // The detour outlasts the route.
		r.send(r.b1, "around", "b2")
		r.awaitEvents(r.b2, "message b1 around", 1)
		r.Heal(hostOf("b1"), hostOf("b2"))
		r.awaitIn(r.b1, "the direct route", func(n *backbone.Backbone) bool { return n.Detour("b2") == "" })
		r.send(r.b1, "direct", "b2")
		r.awaitEvents(r.b2, "message b1 direct", 1)
		r.expect(r.b1, "down")
	})
}

func TestAShortCutDelaysAndALongOneLoses(t *testing.T) {
	play(t, false, func(r *rig) {
		cutDuring := func(length time.Duration, text string) {
			r.Cut(hostOf("b1"), hostOf("b2"))
			r.send(r.b1, text, "b2")
			<-time.After(length)
			r.Heal(hostOf("b1"), hostOf("b2"))
			r.awaitLinks(r.b1, "b2")
		}
		cutDuring(leastPatience/2, "delayed")
		cutDuring(2*mostPatience, "lost")
		r.send(r.b1, "last", "b2")
		r.awaitEvents(r.b2, "message b1 last", 1)
		r.expect(r.b2, "message", "message b1 delayed", "message b1 last")
		r.expect(r.b1, "broken", "broken b2 gateway")
	})
}

func TestABrokenRouteLosesWhatIsInFlight(t *testing.T) {
	play(t, false, func(r *rig) {
		r.sendAndThen(r.b1, "lost", "b2", func() { r.bus.Break(hostOf("b2"), hostOf("b1"), backbone.Gateway) })
		r.awaitEvents(r.b1, "broken b2 gateway", 1)
		r.awaitLinks(r.b1, "b2")
		r.send(r.b1, "last", "b2")
		r.awaitEvents(r.b2, "message b1 last", 1)
		r.expect(r.b2, "message", "message b1 last")
		r.expect(r.b1, "down")
	})
}

func TestAKillIsNoticedAtOnce(t *testing.T) {
	play(t, true, func(r *rig) {
		r.b1.Kill()
		if took := r.awaitEvents(r.b2, "down b1", 1); took > 500*time.Millisecond {
			t.Errorf("the kill was noticed after %v, want at once", took)
		}
		r.awaitLinks(r.start("b1"), "b2", "b3")
	})
}

func TestALossOfPowerIsOnlySilence(t *testing.T) {
	play(t, true, func(r *rig) {
		r.sendAndThen(r.b1, "lost", "b2", r.b1.LosePower)
		if took := r.awaitEvents(r.b2, "down b1", 1); took < 500*time.Millisecond {
			t.Errorf("the loss of power was noticed after %v, want about a second", took)
		}
		r.expect(r.b2, "message")
		r.awaitLinks(r.start("b1"), "b2", "b3")
	})
}

// publishAndThen plays two connections without backbones. One publishes a message, and meets a fault at once.
func publishAndThen(t *testing.T, fault func(*world.Process), test func(r *rig, sender *world.Process, receiver *broker)) {
	world.Run(t, 1, func(w *world.World) {
		r := &rig{World: w, t: t, bus: New(w)}
		receiver := &broker{}
		receiver.Process = w.Start(hostOf("b2"), func(p *world.Process) {
			_, _ = r.bus.For(p).Connect(backbone.Subscriber{
				Subject:   "s",
				Receive:   func([]byte) { receiver.note("route carries the message") },
				RouteLost: func(string) { receiver.note("route is lost") },
			})
			receiver.note("started")
			<-p.Context().Done()
		})
		r.awaitEvents(receiver, "started", 1)
		sender := w.Start(hostOf("b1"), func(p *world.Process) {
			c, _ := r.bus.For(p).Connect(backbone.Subscriber{})
			c.Publish("s", "", []byte("text"))
			fault(p)
			<-p.Context().Done()
		})
		test(r, sender, receiver)
	})
}

func TestAPausedBrokersMessageArrivesLate(t *testing.T) {
	publishAndThen(t, (*world.Process).Pause, func(r *rig, sender *world.Process, receiver *broker) {
		<-time.After(2 * mostPatience)
		r.expect(receiver, "route")
		sender.Resume()
		r.awaitEvents(receiver, "route carries", 1)
	})
}

func TestAKilledBrokersRouteClosesBehindItsLastMessage(t *testing.T) {
	publishAndThen(t, (*world.Process).Kill, func(r *rig, _ *world.Process, receiver *broker) {
		r.awaitEvents(receiver, "route is lost", 1)
		r.expect(receiver, "route", "route carries the message", "route is lost")
	})
}

// ask sends a request from the outside.
func (r *rig) ask(patience time.Duration, names ...string) (string, error) {
	ctx, cancel := context.WithTimeout(r.Outside().Context(), patience)
	defer cancel()
	var addresses []string
	for _, name := range names {
		addresses = append(addresses, addressOf(name))
	}
	config := backbone.Config{Name: "b4", Listen: addressOf("b4"), Bus: r.bus.For(r.Outside())}
	answer, err := backbone.Ask(ctx, config, addresses, []byte("b4"))
	return string(answer), err
}

func TestABrokerAsksAReachableMemberAndJoins(t *testing.T) {
	play(t, true, func(r *rig) {
		r.Cut(world.OutsideHost, hostOf("b1"))
		if _, err := r.ask(time.Second, "b1", "b9"); !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("Ask returned %v without a reachable member, want a timeout", err)
		}
		if answer, err := r.ask(10*time.Second, "b1", "b9", "b3"); answer != "b3 answers b4" {
			t.Errorf("Ask returned %q and %v, want the answer of b3", answer, err)
		}
		r.expect(r.b1, "asked")
		r.expect(r.b2, "asked")

		r.in(r.b1, func(n *backbone.Backbone) bool { return n.AddPeer("b4", 3, addressOf("b4")) == nil })
		b4 := r.start("b4")
		r.awaitLinks(r.b1, "b4")
		r.send(r.b1, "welcome", "b2", "b4")
		r.awaitEvents(b4, "message b1 welcome", 1)
		r.awaitEvents(r.b2, "message b1 welcome", 1)
	})
}

func TestAskTriesAnotherMemberWhenTheFirstIsKilled(t *testing.T) {
	play(t, true, func(r *rig) {
		survivor := make(chan string, 1)
		time.AfterFunc(time.Second, func() {
			if len(r.b1.seen("asked")) > 0 {
				r.b1.Kill()
				survivor <- "b2"
			} else {
				r.b2.Kill()
				survivor <- "b1"
			}
		})
		answer, err := r.ask(8*time.Second, "b1", "b2")
		if want := <-survivor + " answers b4"; answer != want {
			t.Errorf("Ask returned %q and %v, want %q", answer, err, want)
		}
	})
}

func TestSubjectsMatchAsInNATS(t *testing.T) {
	for _, row := range []struct {
		pattern, subject string
		want             bool
	}{
		{"a.b", "a.b", true}, {"a.b", "a.c", false}, {"a.b", "a", false}, {"a", "a.b", false},
		{"a.*.1", "a.0.1", true}, {"a.*.1", "a.1.0", false}, {"a.*", "a.b.c", false},
		{"a.>", "a.b.c", true}, {"a.>", "a", false}, {"", "a", false},
	} {
		if got := matches(row.pattern, row.subject); got != row.want {
			t.Errorf("matches(%q, %q) = %t, want %t", row.pattern, row.subject, got, row.want)
		}
	}
}
