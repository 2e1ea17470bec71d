package backbone

import (
	"crypto/hmac"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"slices"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats.go"
	"golang.org/x/time/rate"
)

// The cluster secret on external NATS. Those servers know nothing of it, and clusters whose founders have the same
// names share their subjects. So each hello, request and reply carries a proof: a NATS header with an HMAC of the
// message, for each of the sender's secrets. Releases up to 0.6.0 neither send nor read the header.
//
// The gate drops the hellos of outsiders, whose proof is wrong or missing, or whose mark is another cluster's (mark.go).
// All other frames need no proof of their own, because the gate passes only those with the epoch of an admitted hello.
//
// The gate keeps clusters apart. It doesn't stop an attacker who may use the subjects, and can thus copy an epoch.

// proofHeader names the NATS header with the proofs.
const proofHeader = "Mirrormq-Proof"

// errOtherSecret's text is the reason in a reply to an outsider's request.
var errOtherSecret = errors.New("the cluster has another secret, or this broker's release is too old to prove the secret")

// Exceptions decides which outsiders a broker on external NATS still talks to. Its methods are called on the goroutines
// that receive hellos and requests.
type Exceptions interface {
	// Mark returns this broker's mark. It is called periodically. Its Cluster never changes once it is set.
	Mark() Mark
	// AdmitsUnmarked reports whether a broker that sends no mark may belong to the cluster.
	AdmitsUnmarked() bool
	// AdmitsOldReleases reports whether a broker that sends no proof may belong to the cluster.
	AdmitsOldReleases() bool
	// IsExempt reports whether a peer with this incarnation stays a member although its secret differs.
	IsExempt(peer string, incarnation uint64) bool
	// NoteProof is called for each hello of a peer that has the secret.
	NoteProof(peer string)
	// JudgeRequest decides about an outsider's request.
	JudgeRequest(request []byte) Verdict
}

// Verdict says what becomes of an outsider's request.
type Verdict uint8

// The verdicts.
const (
	Decline Verdict = iota // the request may be for another cluster
	Refuse                 // the request is for this cluster
	Serve                  // Config.Answer gets the request
)

// noExceptions is the default of Config.Exceptions.
type noExceptions struct{}

func (noExceptions) Mark() Mark                   { return Mark{} }
func (noExceptions) AdmitsUnmarked() bool         { return true }
func (noExceptions) AdmitsOldReleases() bool      { return false }
func (noExceptions) IsExempt(string, uint64) bool { return false }
func (noExceptions) NoteProof(string)             {}
func (noExceptions) JudgeRequest([]byte) Verdict  { return Refuse }

// proofs returns a message's proof for each secret that this broker accepts.
func (c *Config) proofs(message []byte) []string {
	prove := func(secret string) string {
		mac := hmac.New(sha256.New, []byte(proofHeader+secret))
		mac.Write(message)
		return hex.EncodeToString(mac.Sum(nil)[:16])
	}
	if c.NextSecret != nil {
		if next := c.NextSecret(); next != "" {
			return []string{prove(c.Secret), prove(next)}
		}
	}
	return []string{prove(c.Secret)}
}

// proved returns a message with its proofs. NATS before 2.2 has no headers, and gets none.
func (c *Config) proved(nc *nats.Conn, subject, reply string, message []byte) *nats.Msg {
	m := &nats.Msg{Subject: subject, Reply: reply, Data: message}
	if nc.HeadersSupported() {
		m.Header = nats.Header{proofHeader: c.proofs(message)}
	}
	return m
}

func (c *Config) publishProved(nc *nats.Conn, subject, reply string, message []byte) error {
	return nc.PublishMsg(c.proved(nc, subject, reply, message))
}

// isProved reports whether the sender of a message shares a secret with this broker.
func (c *Config) isProved(m *nats.Msg) bool {
	own := c.proofs(m.Data)
	return slices.ContainsFunc(m.Header[proofHeader], func(proof string) bool {
		return slices.ContainsFunc(own, func(wanted string) bool { return hmac.Equal([]byte(proof), []byte(wanted)) })
	})
}

// needsNoProof reports whether a message has no proof, and may lack one.
func (c *Config) needsNoProof(nc *nats.Conn, m *nats.Msg) bool {
	return m.Header[proofHeader] == nil && (!nc.HeadersSupported() || c.Exceptions.AdmitsOldReleases())
}

// isOutsidersReply reports whether a reply is the last one of an old release in another cluster. Such a broker answers
// everybody. A reply with any proof counts, because its sender has judged the request.
func (c *Config) isOutsidersReply(nc *nats.Conn, m *nats.Msg) bool {
	isLast := len(m.Data) > 0 && m.Data[0] != answerPending
	return isLast && m.Header[proofHeader] == nil && !c.needsNoProof(nc, m)
}

// incarnationIn returns the incarnation in the body of a hello or a beat, or 0 if the body is malformed.
func incarnationIn(k kind, body []byte) uint64 {
	if k == kindBeat {
		body, _, _ = parseBeat(body)
	}
	hello, _ := parseControl(kindHello, body)
	return hello.incarnation
}

// gate holds what a broker on external NATS knows of the senders of frames. Its arrays are indexed by broker number.
type gate struct {
	admitted [maxBrokers]atomic.Uint64 // the epoch of the last admitted hello
	greeted  [maxBrokers]atomic.Int64  // when that hello came, as the time since Backbone.began
	kin      atomic.Uint64             // bit n is set if that hello of broker n had this cluster's id
	// The lock remote.receiving of the class Beats guards the next two fields.
	refusedSince [maxBrokers]time.Time // the first refusal since the last admitted hello, or zero
	warned       [maxBrokers]time.Time
	// denials limits the log lines about NATS's permissions.
	denials rate.Sometimes
}

// receiveExternal is like conn.receive, but drops the frames of outsiders.
func (c *conn) receiveExternal(nc *nats.Conn, m *nats.Msg) {
	b := c.b
	h, rest, err := parseHead(m.Data)
	if err != nil || !b.enter() {
		return
	}
	defer b.exit()
	passes := h.epoch == b.heardBy[h.sender].Load() || h.epoch == b.gate.admitted[h.sender].Load()
	if c.class == Beats && h.kind.holdsHello() {
		passes = b.admitsHello(nc, m, h, rest)
	}
	if passes {
		c.receiveFrame(m.Data, noDetour)
	}
}

func (b *Backbone) admitsHello(nc *nats.Conn, m *nats.Msg, h head, body []byte) bool {
	isPeer, name := b.roster().has(h.sender), b.name(h.sender)
	judged, sender := b.judgeHello(nc, m, h, body), b.kinshipOf(nc, m)
	switch {
	case judged == helloRefused:
		b.noteRefusal(h.sender, "it has another cluster secret, or its release is too old to prove the secret")
		return false
	case sender == noKin:
		b.noteRefusal(h.sender, "it belongs to another cluster, or has other addresses in --cluster")
		return false
	case sender == possibleKin && b.hearsKin(h.sender):
		return false
	case judged == helloProved && isPeer:
		b.config.Exceptions.NoteProof(name)
	case judged == helloExempt && b.gate.admitted[h.sender].Load() != h.epoch:
		b.config.Logger.Warn("a member has another cluster secret than this broker: it stays a member, but give all brokers the same secret", "broker", name)
	}
	b.gate.kin.Store(withBit(b.gate.kin.Load(), h.sender, sender == kin))
	b.gate.admitted[h.sender].Store(h.epoch)
	b.gate.greeted[h.sender].Store(int64(time.Since(b.began)))
	b.gate.refusedSince[h.sender] = time.Time{}
	return true
}

// hearsKin reports whether broker n runs with this cluster's id. An empty namesake must not displace it.
// A peer that is up counts even if its hellos are late, because only the membership allows for pauses and a busy machine.
func (b *Backbone) hearsKin(n uint8) bool {
	runs := b.heardBy[n].Load() != 0 || hasBit(b.greetedSince(time.Now().Add(-b.config.Silence)), n)
	return runs && hasBit(b.gate.kin.Load(), n)
}

// helloJudgment says whether a hello passes the check of the secret, and why.
type helloJudgment uint8

const (
	helloRefused  helloJudgment = iota
	helloProved                 // the sender has the secret
	helloUnproved               // the sender or the server is too old for a proof
	helloExempt                 // see Exceptions.IsExempt
)

// judgeHello changes nothing, so any goroutine may call it.
func (b *Backbone) judgeHello(nc *nats.Conn, m *nats.Msg, h head, body []byte) helloJudgment {
	switch {
	case b.config.isProved(m):
		return helloProved
	case b.config.needsNoProof(nc, m):
		return helloUnproved
	case b.roster().has(h.sender) && b.config.Exceptions.IsExempt(b.name(h.sender), incarnationIn(h.kind, body)):
		return helloExempt
	}
	return helloRefused
}

// greeterOf returns the set with the sender of a hello that the gate would admit. For other frames, the set is empty.
func (b *Backbone) greeterOf(nc *nats.Conn, m *nats.Msg) uint64 {
	h, body, err := parseHead(m.Data)
	if err != nil || !h.kind.holdsHello() || !b.enter() {
		return 0
	}
	defer b.exit()
	if b.judgeHello(nc, m, h, body) == helloRefused || b.kinshipOf(nc, m) == noKin {
		return 0
	}
	return 1 << h.sender
}

// greetedSince returns the set of peers from which the gate has admitted a hello since the given time.
func (b *Backbone) greetedSince(since time.Time) (set uint64) {
	for _, n := range b.roster().others {
		at := time.Duration(b.gate.greeted[n].Load())
		set = withBit(set, n, at > 0 && at >= since.Sub(b.began))
	}
	return set
}

// noteRefusal warns if only an outsider has used a peer's name for a while. Beside the real peer, it concerns nobody.
func (b *Backbone) noteRefusal(n uint8, why string) {
	if !b.roster().has(n) {
		return
	}
	g, now := &b.gate, time.Now()
	if g.refusedSince[n].IsZero() {
		g.refusedSince[n] = now
	}
	if now.Sub(g.refusedSince[n]) < deadFactor*b.config.Silence || now.Sub(g.warned[n]) < time.Minute {
		return
	}
	g.warned[n] = now
	b.config.Logger.Warn("a member is away, and a broker with its name is ignored: "+why, "broker", b.name(n))
}

// askedExternal is like Backbone.asked, but turns outsiders away.
func (b *Backbone) askedExternal(nc *nats.Conn, m *nats.Msg) {
	if !b.enter() {
		return
	}
	defer b.exit()
	verdict := Serve
	if !b.config.isProved(m) && !b.config.needsNoProof(nc, m) {
		verdict = b.config.Exceptions.JudgeRequest(m.Data)
	}
	switch {
	case b.closing.Load():
	case verdict == Serve:
		b.answers.begin(m.Reply, m.Data)
	case verdict == Refuse:
		b.reply(m.Reply, answerFails, []byte(errOtherSecret.Error()))
	default:
		b.reply(m.Reply, answerNone, []byte(errOtherSecret.Error()))
	}
}
