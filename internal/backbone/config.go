package backbone

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"net"
	"slices"
	"strings"
	"time"

	"github.com/mirrormq/mirrormq/internal/host/certificates"
)

// Config configures a Backbone. An optional field that is zero gets the default in its comment.
type Config struct {
	// Name is this broker's name, one of Peers.
	Name string
	// Incarnation identifies this broker's data directory. Peers get it with PeerUp.
	Incarnation uint64
	// Peers maps the name of every broker of the cluster, including this one, to its route address
	// (host:port). It has at most 64 entries. AddPeer and RemovePeer change the peers later. With
	// external NATS the addresses are not used.
	Peers map[string]string
	// Founders are the sorted names of the brokers that created the cluster. They determine the NATS
	// subjects and take the first slots (broker numbers). A founder that has left stays in this list, but
	// is not in Peers.
	// Default: the names of Peers.
	Founders []string
	// Slots holds, by name, the slots of the Peers that joined later. These slots range from
	// len(Founders) to 63.
	Slots map[string]uint8
	// Listen is the address for routes (host:port). Default: this broker's address in Peers.
	// If neither TLS nor Secret is set, it must be a loopback address.
	Listen string
	// Cluster names the cluster: letters, digits, '-' and '_'. Default "mirrormq".
	Cluster string
	// Secret is shared by the brokers. The routes' password is derived from it, and so is their key for TLS, unless
	// TLS is set (secret_key.go). On external NATS, see gate.go.
	Secret string
	// Transition says whether the routes may be plain text although there is a Secret. Default: never.
	Transition *Transition
	// NextSecret returns a second secret that other brokers may log in with, or "". It is called at
	// each login. Default: none.
	NextSecret func() string
	// Exceptions decides which brokers on external NATS need not prove a secret. Default: all must.
	Exceptions Exceptions
	// TLS supplies the certificates for mutual TLS on the routes or, if NATS is set, for the external
	// servers. Default: none.
	TLS *certificates.Source
	// NATS is the URL of an external NATS cluster, or a comma-separated list of URLs,
	// to use in place of the embedded server. That cluster's MaxPending must be at least 2 × Transit
	// for each broker. Its max_payload bounds the size of frames.
	NATS string
	// NATSCredentials is the path of a file with a user's JWT and seed, and NATSNKey the path of a file with only
	// a seed. One of them may be set, for the login at the external servers.
	NATSCredentials, NATSNKey string
	// Bus replaces the embedded server, unless NATS is set. It checks neither Secret nor TLS. Default: none.
	Bus Bus

	// Answer handles a request from a broker that has no slot yet (see Ask), and returns at most
	// MaxPayload bytes. A nil result makes the sender retry, at another broker if possible. Answer runs
	// on its own goroutine and may take seconds. Close cancels the call's context and waits for the
	// call to return. Default: no broker can join.
	Answer func(ctx context.Context, request []byte) []byte

	// OnStranger is called for each frame from a broker that has joined a cluster with these Founders, but
	// is not a peer. It is also called if a broker dials in plain text and is refused, because an old release may have
	// a cluster. It must not block. Default: none.
	OnStranger func()

	// Handler gets everything that arrives. Required.
	Handler Handler
	// HoldBroken lists the traffic classes whose lanes, once broken, refuse messages with ErrHeld until
	// Reopen is called. This lets the owner resend lost messages, in order, before any newer ones.
	HoldBroken []Class

	// MaxPayload bounds one publish, in bytes. At most 8 MiB. Default 1 MiB.
	MaxPayload int
	// Part is how many bytes of a message go into one frame, at most MaxPayload; larger
	// messages are split. Default 28 KiB, for three reasons. A part is copied six times
	// on its way, which is cheapest within a processor's cache. A whole part fits into
	// the servers' buffers of 64 KiB. And a part is forwarded while the next one arrives.
	Part int
	// MaxMessage bounds a message in bytes. Default 256 MiB.
	MaxMessage int
	// Window bounds, for each lane, the bytes that are in flight or not yet consumed by the receiver's
	// owner. Each message counts as its length plus 64 bytes. A very large message (more than three
	// quarters of the window) is accepted as soon as at most a quarter of the window is in use, so that
	// even a busy lane accepts it. Default 16 MiB.
	Window int
	// Transit bounds, for each lane, the bytes that have been written but have not arrived yet. Keep it
	// small enough that these bytes pass through the route within the route's write deadline (Silence),
	// even on a slow network or a busy machine. Default 4 MiB.
	Transit int
	// Line describes the way to a peer. It is called periodically, and must not block. Default: no peer is distant.
	Line func(peer string) Line
	// Compresses makes the embedded server compress its routes to other sites, in both directions.
	Compresses bool
	// Detours reports whether all brokers can relay frames around a cut route. It is called
	// periodically. Default: false. External NATS does its own routing and never uses detours.
	Detours func() bool
	// Beat, if set, returns a payload to attach to hellos, or nil. Peers that are up receive it as a
	// datagram of the class Beats. The membership goroutine calls it for each round of hellos.
	Beat func() []byte
	// Watched returns the peers whose hellos this broker needs ten times a second. With the others it may
	// form quiet pairs (see quiet.go). The watching pairs must connect all brokers. The membership goroutine calls
	// Watched at each tick. Default: not enabled.
	// External NATS has no quiet pairs, because only a hello reveals a killed broker there.
	Watched func() (names []string, enabled bool)
	// Silence is how long a peer may send nothing before it counts as down. On a busy machine it is
	// three times as long, and the timeouts of routes and lanes are multiples of it. Default 1 s.
	Silence time.Duration

	// Logger receives messages for the operator. Default: none.
	Logger *slog.Logger
}

const (
	mebibyte    = 1 << 20
	maxBrokers  = 64
	maxPayload  = 8 * mebibyte
	messageCost = 64 // bytes added to each message's length when it is counted against Window
)

// errConfig is wrapped by every error about a Config.
var errConfig = errors.New("backbone: bad configuration")

// withDefaults replaces zero fields by their defaults.
func (c Config) withDefaults() Config {
	c.Listen = cmp.Or(c.Listen, c.Peers[c.Name])
	if c.Founders == nil {
		c.Founders = slices.Sorted(maps.Keys(c.Peers))
	}
	c.Cluster = cmp.Or(c.Cluster, "mirrormq")
	c.MaxPayload = cmp.Or(c.MaxPayload, mebibyte)
	c.Part = cmp.Or(c.Part, 28<<10)
	c.MaxMessage = cmp.Or(c.MaxMessage, 256*mebibyte)
	c.Window = cmp.Or(c.Window, 16*mebibyte)
	c.Transit = cmp.Or(c.Transit, 4*mebibyte)
	c.Silence = cmp.Or(c.Silence, time.Second)
	if c.OnStranger == nil {
		c.OnStranger = func() {}
	}
	if c.Exceptions == nil {
		c.Exceptions = noExceptions{}
	}
	if c.Beat == nil {
		c.Beat = func() []byte { return nil }
	}
	if c.Detours == nil || c.NATS != "" {
		c.Detours = func() bool { return false }
	}
	if c.Watched == nil || c.NATS != "" {
		c.Watched = func() ([]string, bool) { return nil, false }
	}
	if c.Logger == nil {
		c.Logger = slog.New(slog.DiscardHandler)
	}
	return c
}

// validate checks a Config after withDefaults.
func (c Config) validate() error {
	switch _, known := c.Peers[c.Name]; {
	case !known:
		return fmt.Errorf("%w: %q is not among the peers", errConfig, c.Name)
	case len(c.Peers) > maxBrokers:
		return fmt.Errorf("%w: there are %d brokers, but at most %d are supported", errConfig, len(c.Peers), maxBrokers)
	case !isToken(c.Cluster):
		return fmt.Errorf("%w: cluster name %q", errConfig, c.Cluster)
	case c.Handler == nil:
		return fmt.Errorf("%w: no handler", errConfig)
	case c.MaxPayload < 1024 || c.MaxPayload > maxPayload:
		return fmt.Errorf("%w: MaxPayload %d: must be from 1024 to %d", errConfig, c.MaxPayload, maxPayload)
	case c.Part < 1:
		return fmt.Errorf("%w: Part %d: must be at least 1", errConfig, c.Part)
	case c.MaxMessage < 1 || int64(c.MaxMessage) > 1<<32-1:
		return fmt.Errorf("%w: MaxMessage %d: must be positive and below 4 GiB", errConfig, c.MaxMessage)
	case c.Window < 1 || c.Transit < 1 || c.Silence < 0:
		return fmt.Errorf("%w: negative Window, Transit or Silence", errConfig)
	}
	if err := c.validateSlots(); err != nil {
		return err
	}
	return c.validateLinks()
}

// validateSlots checks that every peer has a unique slot.
func (c Config) validateSlots() error {
	if !slices.IsSorted(c.Founders) || len(slices.Compact(slices.Clone(c.Founders))) != len(c.Founders) || len(c.Founders) > maxBrokers {
		return fmt.Errorf("%w: founders %q: want a sorted list of at most %d distinct names", errConfig, c.Founders, maxBrokers)
	}
	taken := map[uint8]string{}
	for name := range c.Peers {
		_, founder := slices.BinarySearch(c.Founders, name)
		slot, joined := c.Slots[name]
		switch {
		case founder && joined:
			return fmt.Errorf("%w: %s is a founder, but also has slot %d in Slots", errConfig, name, slot)
		case founder:
			continue
		case !joined:
			return fmt.Errorf("%w: %s is not a founder, and has no slot", errConfig, name)
		case int(slot) < len(c.Founders) || slot >= maxBrokers:
			return fmt.Errorf("%w: slot %d of broker %s is out of range: joined brokers use slots %d to %d", errConfig, slot, name, len(c.Founders), maxBrokers-1)
		case taken[slot] != "":
			return fmt.Errorf("%w: brokers %s and %s both have slot %d", errConfig, min(name, taken[slot]), max(name, taken[slot]), slot)
		}
		taken[slot] = name
	}
	return nil
}

// ValidateLinks checks the settings for reaching the other brokers. Start checks them too.
func (c Config) ValidateLinks() error { return c.withDefaults().validateLinks() }

func (c Config) validateLinks() error {
	if c.NATS != "" {
		return c.validateNATS()
	}
	for name, address := range c.Peers {
		if _, _, err := net.SplitHostPort(address); err != nil {
			return fmt.Errorf("%w: peer %s: %v", errConfig, name, err)
		}
	}
	host, _, err := net.SplitHostPort(c.Listen)
	if err != nil {
		return fmt.Errorf("%w: listen address: %v", errConfig, err)
	}
	if c.Secret == "" && c.TLS == nil && !IsLoopback(host) {
		return fmt.Errorf("%w: routes on %s need TLS or a secret", errConfig, c.Listen)
	}
	return nil
}

// IsLoopback reports whether only this machine can reach a host. It does no DNS lookup.
func IsLoopback(host string) bool {
	ip := net.ParseIP(host)
	return host == "localhost" || (ip != nil && ip.IsLoopback())
}

func isToken(s string) bool {
	return s != "" && !strings.ContainsFunc(s, func(r rune) bool {
		return !(('a' <= r && r <= 'z') || ('A' <= r && r <= 'Z') || ('0' <= r && r <= '9') || r == '-' || r == '_')
	})
}
