package streamprotocol

import (
	"crypto/tls"
	"io"
	"math/rand/v2"
	"net"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/mirrormq/mirrormq/broker"
	bt "github.com/mirrormq/mirrormq/broker/internal/brokertest"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	st "github.com/mirrormq/mirrormq/internal/testsupport/streamtest"
	"github.com/mirrormq/mirrormq/internal/testsupport/testcert"
	"github.com/mirrormq/mirrormq/internal/testsupport/testlogin"
	"github.com/mirrormq/mirrormq/internal/testsupport/wait"
	proto "github.com/mirrormq/mirrormq/internal/wire/streamproto"
)

var guest = st.Plain("guest", "guest")

func TestARefusedHandshakeEndsTheConnection(t *testing.T) {
	b := start(t)
	for _, refuse := range []func(*st.Client){
		func(c *st.Client) {
			c.Call(proto.LoginRefused, proto.SASLAuthenticate, "PLAIN", st.Plain("guest", "no"))
		},
		func(c *st.Client) { c.Call(proto.SASLError, proto.SASLAuthenticate, "PLAIN", []byte("guest")) },
		func(c *st.Client) { c.Call(proto.UnknownMechanism, proto.SASLAuthenticate, "EXTERNAL", guest) },
		func(c *st.Client) { c.Login("PLAIN", guest, 0).Call(proto.VhostRefused, proto.Open, "missing") },
		func(c *st.Client) { c.Login("PLAIN", guest, 0).Send(proto.Create, uint32(1), "s", none) },
		func(c *st.Client) { c.Send(proto.Open, uint32(1), "/") },
		func(c *st.Client) { c.Write(proto.Append(nil, 16<<10+1)) },
	} {
		c := b.dial()
		refuse(c)
		c.ExpectEnd()
	}
}

func TestABadFrameEndsTheConnection(t *testing.T) {
	b := start(t)
	b.publisher()
	for frame, want := range map[string]proto.Code{
		string(proto.AppendFrame(nil, 99)):                                          proto.UnknownFrame,
		string(proto.AppendFrame(nil, proto.Publish, one, 2, uint64(0), []byte{1})): proto.UnknownFrame,
		string(proto.Append(nil, 1<<30, uint16(proto.Publish))):                     proto.FrameTooLarge,
		string(proto.AppendFrame(nil, proto.Publish, one, 100_001)):                 proto.FrameTooLarge,
		string(proto.Append(nil, 1<<20+1, uint16(proto.Metadata))):                  proto.FrameTooLarge,
	} {
		c := b.login("guest")
		c.Call(proto.OK, proto.DeclarePublisher, one, "", "s")
		c.Write([]byte(frame))
		var got proto.Code
		c.Expect(proto.Close, new(uint32), &got)
		if got != want {
			t.Errorf("%x got %v, want %v", frame, got, want)
		}
		c.ExpectEnd()
	}
}

func TestTLSAndAdvertisedAddresses(t *testing.T) {
	a := testcert.NewAuthority(t)
	server := a.Issue("server")
	b := start(t, func(c *broker.Config) {
		c.Streams, c.TLSCert, c.TLSKey, c.TLSClientCA = "127.0.0.1:0", server.CertFile, server.KeyFile, a.CAFile
		c.Protocols = st.Words("stream.advertised_host=a.example stream.advertised_port=1 stream.advertised_tls_port=2")
		c.Logins = st.Words("auth_mechanisms.1=EXTERNAL auth_mechanisms.2=AMQPLAIN auth_mechanisms.3=PLAIN")
	})
	b.put("users/CN=client", `{"password":"unused","tags":""}`)
	b.put("permissions/%2f/CN=client", bt.AllPermissions)
	socket, err := tls.Dial("tcp", b.Addr("streams").String(), &tls.Config{RootCAs: a.Roots(), Certificates: []tls.Certificate{a.Issue("client").TLS}})
	bt.Must(t, err)
	defer socket.Close()
	secure, plain := &st.Client{T: t, Socket: socket}, b.dial()
	expectFields(t, secure.Call(proto.OK, proto.SASLHandshake), []string{"EXTERNAL", "PLAIN"})
	expectFields(t, secure.Login("EXTERNAL", nil, 0).Call(proto.OK, proto.Open, "/"), st.Words("advertised_host=a.example advertised_port=2"))
	if d := b.connections()[0]; d.User != "CN=client" || d.Protocol != "stream" || d.AuthMechanism != "EXTERNAL" || !d.TLS {
		t.Errorf("the API lists %+v, want the certificate's user, the protocol stream, and TLS", d)
	}
	expectFields(t, plain.Call(proto.OK, proto.SASLHandshake), []string{"PLAIN"})
	expectFields(t, plain.Login("PLAIN", guest, 0).Call(proto.OK, proto.Open, "/"), st.Words("advertised_host=a.example advertised_port=1"))
}

func TestANewSecret(t *testing.T) {
	issuer := testlogin.NewIssuer(t, "k")
	b := start(t, func(c *broker.Config) { c.Logins = issuer.Settings() })
	p := b.publisher()
	p.Call(proto.OK, proto.SASLAuthenticate, "PLAIN", guest)
	for want, secret := range map[proto.Code][]byte{proto.LoginRefused: st.Plain("guest", "no"), proto.UserChanged: st.Plain("u", "u")} {
		c := b.login("guest")
		c.Call(want, proto.SASLAuthenticate, "PLAIN", secret)
		c.Expect(proto.Close)
	}
	c := st.Open(t, b.Addr("stream").String(), "", issuer.Token("app", "read:*/s"))
	c.Subscribe(one, "s", first, "")
	c.Call(proto.OK, proto.SASLAuthenticate, "PLAIN", st.Plain("", issuer.Token("app", "write:*/s")))
	c.ExpectFields(proto.MetadataUpdate, proto.StreamUnavailable, "s")
	c.Call(proto.OK, proto.DeclarePublisher, one, "", "s")
	c.Call(proto.LoginRefused, proto.SASLAuthenticate, "PLAIN", st.Plain("", issuer.Token("other", "write:*/s")))
}

func TestPermissionsApply(t *testing.T) {
	b := start(t)
	admin := b.publisher()
	admin.Call(proto.OK, proto.CreateSuperStream, "theirs", []string{"my-part"}, []string{"0"}, none)
	bt.AddUser(t, b.Broker, "^my", "^my", "^my")
	c := b.login("u")
	c.Call(proto.AccessRefused, proto.Create, "other", none)
	c.Call(proto.AccessRefused, proto.Delete, "s")
	c.Call(proto.AccessRefused, proto.DeclarePublisher, one, "", "s")
	c.Call(proto.AccessRefused, proto.Subscribe, one, "s", first, uint16(1))
	c.Call(proto.AccessRefused, proto.QueryOffset, "n", "s")
	c.Call(proto.AccessRefused, proto.QuerySequence, "n", "s")
	c.Send(proto.StoreOffset, "n", "s", uint64(1))
	c.ExpectFields(proto.MetadataUpdate, proto.StreamUnavailable, "s")
	c.Call(proto.AccessRefused, proto.DeleteSuperStream, "theirs")
	c.Call(proto.AccessRefused, proto.CreateSuperStream, "my-super", []string{"my-0", "other"}, []string{"0", "1"}, none)
	c.Call(proto.NoStream, proto.Stats, "my-0")
	admin.Call(proto.NoOffset, proto.QueryOffset, "n", "s")

	c.Call(proto.OK, proto.DeclarePublisher, one, "", "my-part")
	c.Publish(one, 0, "a")
	bt.AddUser(t, b.Broker, "", "", "")
	c.SendWords(one, 1, "b")
	c.ExpectFields(proto.PublishError, one, 1, uint64(1), proto.AccessRefused)
	bt.AddUser(t, b.Broker, "", "^my", "")
	c.Publish(one, 2, "c")
	bt.AddUser(t, b.Broker, "", "", "")
	c.Call(proto.OK, proto.SASLAuthenticate, "PLAIN", st.Plain("u", "u"))
	c.ExpectFields(proto.MetadataUpdate, proto.StreamUnavailable, "my-part")
	bt.Request(t, b.Broker, bt.Guest, "DELETE", "users/u", "", 204)
	c.ExpectEnd()
}

func TestLimitsApply(t *testing.T) {
	b := start(t, func(c *broker.Config) { c.MaxMessageSize = 1000 })
	b.put("vhost-limits/%2f/max-connections", `{"value":1}`)
	b.put("vhost-limits/%2f/max-queues", `{"value":1}`)
	b.put("user-limits/guest/max-channels", `{"value":2}`)
	for range 10 { // The answer to Close means that the place is free.
		b.login("guest").Call(proto.OK, proto.Close, proto.OK, "")
	}
	c := b.publisher()
	b.dial().Login("PLAIN", guest, 0).Call(proto.VhostRefused, proto.Open, "/")
	c.Call(proto.PreconditionFailed, proto.Create, "second", none)
	c.Call(proto.PreconditionFailed, proto.Subscribe, one, "s", first, uint16(1))
	c.SendWords(one, 5, strings.Repeat("x", 1100))
	c.ExpectFields(proto.PublishError, one, 1, uint64(5), proto.PreconditionFailed)
	c.Call(proto.OK, proto.DeletePublisher, one)
	c.Subscribe(one, "s", first, "")
}

func TestAnAlarmBlocksOnlyPublishers(t *testing.T) {
	b := start(t)
	p := b.publisher()
	p.Publish(one, 0, "before")
	b.put("broker/settings", `{"memory_limit":{"bytes":1}}`)
	p.ExpectSilence("s") // The publish before the alarm doesn't count.
	p.SendWords(one, 1, "waits")
	wait.For(t, "the publisher to be blocked", func() bool {
		return slices.ContainsFunc(b.connections(), func(d apitypes.Connection) bool { return d.State == "blocked" })
	})
	c := b.login("guest")
	c.Subscribe(one, "s", first, "")
	c.ExpectChunk(one, "0:before")
	c.ExpectSilence("s")
	b.put("broker/settings", `{"memory_limit":{"of_memory":1}}`)
	p.ExpectFields(proto.PublishConfirm, one, 1, uint64(1))
	c.ExpectChunk(one, "1:waits")
}

func TestASilentClientGetsHeartbeatsAndIsClosed(t *testing.T) {
	c := start(t).dial().Login("PLAIN", guest, 1)
	c.Call(proto.OK, proto.Open, "/")
	c.Expect(proto.Heartbeat)
	c.ExpectEnd()
}

func TestWithoutAMajorityAPublishFailsUnlessItsProducerHasAName(t *testing.T) {
	t.Parallel()
	cluster := bt.StartFormedCluster(t, 3, listen, bt.KeepingClients, func(c *broker.Config) { c.PublishTimeout = time.Second })
	leader := cluster.PreferredLeader(bt.FirstGroup)
	c := served{cluster.Brokers[leader], t}.publisher()
	named := served{cluster.Brokers[leader], t}.login("guest")
	named.Call(proto.OK, proto.DeclarePublisher, one, "p", "s")
	mirrors := cluster.Others(leader)
	cluster.Stop(mirrors...)
	named.SendWords(one, 4, "a")
	for id := range uint64(2) { // The second timeout ends well after that of the named publisher would.
		c.SendWords(one, id, "b")
		c.ExpectFields(proto.PublishError, one, 1, id, proto.StreamUnavailable)
	}
	cluster.Start(mirrors[0])
	named.ExpectFields(proto.PublishConfirm, one, 1, uint64(4))
}

// FuzzSessions sends well-formed frames in any order. The broker must survive, and must end the connection
// when the client does.
func FuzzSessions(f *testing.F) {
	random := rand.NewChaCha8([32]byte{})
	for range 30 {
		seed := make([]byte, 60)
		random.Read(seed)
		f.Add(seed)
	}
	b, _ := bt.StartBroker(f, listen)
	bt.AwaitFormed(f, b)
	f.Fuzz(func(t *testing.T, choices []byte) {
		c, n := served{b, t}.login("guest"), uint32(1)
		input := proto.AppendFrame(nil, proto.CreateSuperStream, n, "super", []string{"a", "b"}, []string{"0", "1"}, none)
		for choices = choices[:min(len(choices), 100)]; len(choices) >= 2; choices = choices[2:] {
			id, stream, at := choices[1]&1, []string{"a", "b"}[choices[1]>>1&1], proto.Offset{Kind: uint16(choices[1]>>2) % 6}
			frames := [][]any{
				{proto.Create, n, stream, none}, {proto.Delete, n, stream}, {proto.DeleteSuperStream, n, "super"}, {proto.Stats, n, stream},
				{proto.DeclarePublisher, n, id, "p", stream}, {proto.DeletePublisher, n, id}, {proto.Publish, id, 0},
				{proto.Publish, id, 1, uint64(choices[1]), []byte("no AMQP")}, {proto.StoreOffset, "n", stream, uint64(1)},
				{proto.Subscribe, n, id, stream, at, uint16(1)}, {proto.Unsubscribe, n, id}, {proto.Credit, id, uint16(1)},
				{proto.Subscribe, n, id, stream, at, uint16(1), st.Words(single + " super-stream=super")},
				{proto.ConsumerUpdate | proto.Response, uint32(choices[1] % 4), proto.OK, at},
			}
			frame := frames[int(choices[0])%len(frames)]
			input = proto.AppendFrame(input, frame[0].(proto.Key), frame[1:]...)
		}
		c.Write(input)
		bt.Must(t, c.Socket.(*net.TCPConn).CloseWrite())
		c.Socket.SetReadDeadline(time.Now().Add(bt.Timeout))
		if _, err := io.Copy(io.Discard, c.Socket); err != nil {
			t.Errorf("got %v, want the broker to end the connection in order", err)
		}
	})
}
