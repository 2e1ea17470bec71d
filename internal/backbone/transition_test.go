package backbone

import (
	"crypto/ed25519"
	"crypto/tls"
	"encoding/hex"
	"errors"
	"io"
	"net"
	"sync/atomic"
	"testing"

	"github.com/mirrormq/mirrormq/internal/testsupport"
	"github.com/mirrormq/mirrormq/internal/testsupport/proxy"
	"github.com/mirrormq/mirrormq/internal/testsupport/wait"
)

// atStages returns an option that starts each broker at its stage.
func atStages(stages map[string]Stage) func(*Config) {
	return func(c *Config) { c.Transition = NewTransition(stages[c.Name], func(Stage) {}) }
}

func (r *recorder) awaitStage(t *testing.T, want Stage) {
	t.Helper()
	r.await(t, "a server at the stage "+string(want), func() bool {
		return r.b.config.Transition.stage() == want && embeddedOf(r.b).allowsPlain == (want == PlainAllowed)
	})
}

func TestTheKeyIsStableAcrossReleases(t *testing.T) {
	key, err := keyOf("test")
	testsupport.Must(t, err)
	seed := key.certificate.PrivateKey.(ed25519.PrivateKey).Seed()
	if got, want := hex.EncodeToString(seed)+" "+key.name, "93db2fea20d96a565b9853988052c7112eaec56c62862257010bd362a1f27d20 15de3fb51384f176.mirrormq"; got != want {
		t.Errorf("the seed and the name are %s, want %s", got, want)
	}
}

func TestARecordingOfThePlainTimeAdmitsNobodyAfterIt(t *testing.T) {
	t.Parallel()
	c := newCluster(t, 2, atStages(map[string]Stage{"b1": PlainAllowed, "b2": PlainAllowed}))
	wires := c.wire()
	for _, w := range wires {
		w.Record()
	}
	c.startAll()
	var logins []proxy.Recording
	for _, w := range wires {
		for _, r := range w.Recordings() {
			if r.Shows(routePassword("mirrormq", "test")) {
				logins = append(logins, r)
			}
		}
	}
	if len(logins) == 0 {
		t.Fatal("no connection shows the password, want the logins of release 0.7.0")
	}
	for _, r := range c.live {
		r.b.config.Transition.Advance(PlainEnded)
	}
	for _, r := range c.live {
		r.awaitStage(t, PlainEnded)
	}
	c.live["b1"].deliver(t, []byte("after the end"), c.live["b2"])
	for _, login := range logins {
		if answer := login.Replay(t); len(answer.Received) > 0 {
			t.Errorf("a replayed login gets the answer %q, want none", answer.Received)
		}
	}
	for _, w := range wires {
		for _, r := range w.Recordings() {
			if r.Shows("after the end") {
				t.Error("a message is plain text after the end, want it encrypted")
			}
		}
	}
}

func TestASwitchIsKnownAtBothEndsOfItsRoutes(t *testing.T) {
	t.Parallel()
	c := newCluster(t, 2, atStages(map[string]Stage{"b1": PlainAllowed, "b2": PlainAllowed}))
	c.startAll()
	b1, b2 := c.live["b1"], c.live["b2"]
	if b1.b.IsSwitching("b2") || b2.b.IsSwitching("b1") {
		t.Fatal("a broker counts as switching before the end of plain text")
	}
	downs := b2.count("down", "b1")
	b1.b.config.Transition.Advance(PlainEnded)
	b2.awaitCount(t, "down", "b1", downs+1)
	if own, other := b1.b.IsSwitching("b2"), b2.b.IsSwitching("b1"); !own || !other {
		t.Errorf("IsSwitching is %t at the broker that switches, and %t at its peer, want true at both", own, other)
	}
	wait.For(t, "the switch to end", func() bool { return !b1.b.IsSwitching("b2") && !b2.b.IsSwitching("b1") })
}

func TestABrokerTakesOverALaterStage(t *testing.T) {
	t.Parallel()
	for _, test := range []struct {
		name         string
		own, other   Stage
		dials, takes string
	}{
		{"an empty broker dials a cluster in its upgrade", PlainNever, PlainAllowed, "b1", "b2"},
		{"a cluster in its upgrade dials an empty broker", PlainNever, PlainAllowed, "b2", "b1"},
		{"a broker has missed the end", PlainAllowed, PlainEnded, "b1", "b2"},
	} {
		t.Run(test.name, func(t *testing.T) {
			t.Parallel()
			c := newCluster(t, 2, atStages(map[string]Stage{"b1": test.own, "b2": test.other}))
			c.configs[test.takes].Peers[test.dials] = freePorts(t, 1)[0]
			c.startEach()
			for _, r := range c.live {
				r.awaitStage(t, test.other)
			}
			c.awaitMesh()
		})
	}
}

// A new broker reaches a server without TLS, as that of release 0.7.0 is.
func TestANewBrokerSendsNoPasswordInPlainText(t *testing.T) {
	t.Parallel()
	var strangers atomic.Int64
	c := newCluster(t, 2, func(c *Config) {
		if c.Name == "b2" {
			c.Secret = ""
			return
		}
		c.Transition = NewTransition(PlainNever, func(s Stage) { t.Errorf("b1 moves to %s, want it to stay", s) })
		c.OnStranger = func() { strangers.Add(1) }
	})
	wire := c.wire()[[2]string{"b1", "b2"}]
	wire.Record()
	c.startEach()
	wait.Until(t, "a refusal of plain text", func() error {
		_, err := AskOnce(t.Context(), c.configs["b1"], []string{wire.Address()}, nil)
		if errors.Is(err, ErrRefused) && errors.Is(err, errPlain) {
			return nil
		}
		return errors.Join(err, errors.New("no such refusal"))
	})
	wait.For(t, "b1 to notice that it is dialed in plain text", func() bool { return strangers.Load() > 0 })
	for _, r := range wire.Recordings() {
		if r.Shows(routePassword("mirrormq", "test")) {
			t.Fatal("b1 has sent its password in plain text")
		}
	}
}

// The certificate is no secret. Each end must also hold its key.
func TestTheCertificateAloneProvesNothing(t *testing.T) {
	t.Parallel()
	key, err := keyOf("test")
	testsupport.Must(t, err)
	other, err := keyOf("another")
	testsupport.Must(t, err)
	stolen := tls.Certificate{Certificate: key.certificate.Certificate, PrivateKey: other.certificate.PrivateKey}
	c := newCluster(t, 1, atStages(map[string]Stage{"b1": PlainNever}))
	b1 := c.start("b1").b
	for _, certificate := range []tls.Certificate{stolen, other.certificate} {
		impostor := key.tlsConfig()
		impostor.Certificates, impostor.NextProtos = []tls.Certificate{certificate}, []string{string(PlainAllowed), string(PlainNever)}
		if conn, err := tls.Dial("tcp", b1.Addr(), impostor); err == nil {
			if answer, _ := io.ReadAll(conn); len(answer) > 0 {
				t.Errorf("a caller without the key gets %q, want nothing", answer)
			}
			conn.Close()
		}

		dialed, accepted := testsupport.TCPPair(t)
		go func(conn net.Conn) { _ = tls.Server(conn, impostor).Handshake() }(accepted)
		own, err := b1.config.routeTLS()
		testsupport.Must(t, err)
		if err := handshake(t.Context(), b1.config, tls.Client(dialed, own)); err == nil {
			t.Error("a server without the key passes the handshake, want an error")
		}
	}
	if got := b1.config.Transition.stage(); got != PlainNever {
		t.Errorf("the stage is %s, want %s", got, PlainNever)
	}
}
