package links

import (
	"bytes"
	"fmt"
	"math"
	"net/http"
	"strings"
	"testing"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"github.com/mirrormq/mirrormq/broker"
	bt "github.com/mirrormq/mirrormq/broker/internal/brokertest"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/testsupport/testcert"
	"github.com/mirrormq/mirrormq/internal/testsupport/wait"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
)

// shovelRig is a broker with a client, and with the queue "in".
type shovelRig struct {
	bt.Client
	broker *broker.Broker
	as     string // the login that is used to create or replace the shovel
}

func newShovelRig(t *testing.T, change ...func(*broker.Config)) *shovelRig {
	b, _ := bt.StartBroker(t, append(change, func(c *broker.Config) { c.Groups = 2 })...)
	bt.AwaitFormed(t, b)
	r := &shovelRig{Client: bt.NewClient(t, b), broker: b, as: bt.Guest}
	r.Declare("in", nil)
	return r
}

func (r *shovelRig) uri() string { return "amqp://guest:guest@" + r.broker.AMQPAddr().String() }

// put creates or replaces the shovel "s". Both ends are local unless the keys say otherwise.
func (r *shovelRig) put(keys string, args ...any) {
	r.T.Helper()
	keys = fmt.Sprintf(keys, args...)
	for _, key := range []string{`"src-uri"`, `"dest-uri"`} {
		if !strings.Contains(keys, key) {
			keys += "," + key + `:"amqp://"`
		}
	}
	bt.Request(r.T, r.broker, r.as, http.MethodPut, "parameters/shovel/%2F/s", `{"value":{"reconnect-delay":0.1,`+keys+"}}", 201, 204)
}

// await waits until the shovel reports the given state, with a reason that contains the given text.
func (r *shovelRig) await(state, reason string) (link apitypes.Link) {
	r.T.Helper()
	defer func() {
		if r.T.Failed() {
			r.T.Logf("the shovel's status is %+v", link)
		}
	}()
	wait.For(r.T, fmt.Sprintf("the state %s with the reason %q", state, reason), func() bool {
		if list := bt.Get[[]apitypes.Link](r.T, r.broker, "links"); len(list) == 1 {
			link = list[0]
		}
		return link.State == state && strings.Contains(link.Reason, reason)
	})
	return link
}

func (r *shovelRig) awaitDeleted() {
	r.T.Helper()
	wait.For(r.T, "the shovel to delete itself", func() bool {
		code, _ := bt.Try(r.T, r.broker, bt.Guest, http.MethodGet, "parameters/shovel/%2F/s", "")
		return code == http.StatusNotFound
	})
}

func TestAShovelKeepsTheOrderInEachAckMode(t *testing.T) {
	t.Parallel()
	from, to := newShovelRig(t), newShovelRig(t)
	to.Declare("out", nil)
	deliveries := to.Subscribe("out")
	for _, mode := range []string{"on-confirm", "on-publish", "no-ack"} {
		from.put(`"src-queue":"in","dest-uri":[%q,"amqp://%s"],"dest-queue":"out","ack-mode":%q,"prefetch-count":100`, to.uri(), bt.FreeAddress(t), mode)
		from.PublishRange("in", 0, 1000)
		bt.ExpectRange(t, deliveries, 0, 1000)
		bt.AwaitEmpty(t, from.broker, "in")
		bt.Request(t, from.broker, bt.Guest, http.MethodDelete, "parameters/shovel/%2F/s", "", 204)
		wait.For(t, "the shovel's consumer to end", func() bool { return bt.Queue(t, from.broker, "in").Consumers == 0 })
	}
	bt.ExpectNoDelivery(t, "the destination", deliveries)
}

func TestAShovelKeepsPropertiesAndHeaders(t *testing.T) {
	t.Parallel()
	r := newShovelRig(t)
	sent := amqp091.Publishing{
		ContentType: "a/b", ContentEncoding: "gzip", DeliveryMode: 2, Priority: 7, CorrelationId: "c", ReplyTo: "r", Expiration: "600000",
		MessageId: "m", Timestamp: time.Unix(1e9, 0), Type: "t", UserId: "guest", AppId: "a", Body: []byte("body"),
		Headers: amqp091.Table{
			"t": true, "b": int8(-1), "B": uint8(1), "s": int16(-2), "u": uint16(2), "I": int32(-3), "i": uint32(3), "l": int64(math.MinInt64),
			"f": float32(0.5), "d": 0.25, "D": amqp091.Decimal{Scale: 2, Value: -5}, "S": "\xff", "x": []byte{0}, "T": time.Unix(5, 0), "V": nil,
			"A": []any{int8(1), []any{"a"}}, "F": amqp091.Table{"F": amqp091.Table{}}, "CC": []any{"in"}, "BCC": []any{"in"},
		},
	}
	r.Declare("out", nil)
	r.PublishConfirmed("in", sent)
	r.put(`"src-queue":"in","dest-queue":"out"`)
	d := bt.Next(t, r.Subscribe("out"))
	sent.Headers["x-original-cc"] = sent.Headers["CC"]
	delete(sent.Headers, "CC")
	delete(sent.Headers, "BCC")
	got := amqp091.Publishing{
		Headers: d.Headers, ContentType: d.ContentType, ContentEncoding: d.ContentEncoding, DeliveryMode: d.DeliveryMode, Priority: d.Priority,
		CorrelationId: d.CorrelationId, ReplyTo: d.ReplyTo, Expiration: d.Expiration, MessageId: d.MessageId, Timestamp: d.Timestamp,
		Type: d.Type, UserId: d.UserId, AppId: d.AppId, Body: d.Body,
	}
	if got, want := fmt.Sprintf("%#v", got), fmt.Sprintf("%#v", sent); got != want {
		t.Errorf("got  %s\nwant %s", got, want)
	}
	bt.AwaitEmpty(t, r.broker, "in") // If the shovel had kept the CC header, the message would be back in "in".
}

func TestAShovelPassesHeadersThatItsLibraryCannotDecode(t *testing.T) {
	t.Parallel()
	r := newShovelRig(t)
	r.Declare("out", nil)
	entries := "\x03bigL\x00\x00\x00\x01\x00\x00\x00\x02" + "\x04longA\x00\x00\x27\x10" + strings.Repeat("V", 10000)
	properties := append([]byte{0xa0, 0, 1, 'c', 0, 0, byte(len(entries) >> 8), byte(len(entries))}, entries...)
	c := bt.OpenChannelRaw(t, r.broker.AMQPAddr().String())
	c.Send(1, &amqp.BasicPublish{RoutingKey: "in"})
	c.Write(amqp.AppendContent(nil, 1, 1<<17, properties, []byte("body")))
	r.put(`"src-queue":"in","dest-queue":"out","dest-add-timestamp-header":true`)
	bt.Call[*amqp.BasicConsumeOk](c, &amqp.BasicConsume{Queue: "out"})
	bt.Receive[*amqp.BasicDeliver](c, 1)
	if header := c.Frame().Payload; !bytes.Contains(header, []byte(entries)) || !bytes.Contains(header, []byte("x-shovelled-timestamp")) {
		t.Errorf("got the content header %.200q, want the headers as sent, and a timestamp", header)
	}
}

func TestAShovelBetweenExchangesRewritesMessages(t *testing.T) {
	t.Parallel()
	r := newShovelRig(t)
	r.Bind("in", "wanted", "amq.direct")
	r.put(`"src-uri":%q,"src-exchange":"amq.topic","src-exchange-key":"#","dest-exchange":"amq.direct",
		"add-forward-headers":true,"publish-properties":{"app_id":"new","user_id":"","priority":3}`, r.uri())
	r.await(apitypes.LinkRunning, "")
	r.Send("amq.topic", "unwanted", amqp091.Publishing{})
	r.Send("amq.topic", "wanted", amqp091.Publishing{AppId: "old", UserId: "guest", Headers: amqp091.Table{"x-shovelled": []any{"earlier"}}})
	d := bt.Next(t, r.Subscribe("in"))
	got := fmt.Sprintf("%s %q %d %v", d.AppId, d.UserId, d.Priority, d.Headers["x-shovelled"])
	for _, want := range []string{`new "" 3 [map[dest-exchange:amq.direct dest-uri:amqp:// shovel-name:s`, "src-exchange-key:# src-uri:amqp://127.0.0.1:", "] earlier]"} {
		if !strings.Contains(got, want) {
			t.Errorf("got %s, want it to contain %s", got, want)
		}
	}
}

func TestAShovelWaitsForAFullQueue(t *testing.T) {
	t.Parallel()
	r := newShovelRig(t)
	r.PublishRange("in", 0, 60)
	r.put(`"src-queue":"in","dest-queue":"out","dest-queue-args":{"x-max-length":20,"x-overflow":"reject-publish"}`)
	if link := r.await(apitypes.LinkRunning, "is full"); link.Passed != 20 {
		t.Errorf("%d messages have passed, want 20", link.Passed)
	}
	bt.Must(t, r.Qos(3, 0, false))
	bt.ExpectRange(t, r.Subscribe("out"), 0, 60)
	bt.AwaitEmpty(t, r.broker, "in")
	r.ExpectEmpty("out")
}

func TestAShovelLosesNothingWhenItsDestinationIsDeleted(t *testing.T) {
	t.Parallel()
	const total = 1000
	r := newShovelRig(t)
	for range 4 {
		r.PublishRange("in", 0, total)
		r.Declare("out", nil)
		r.put(`"src-queue":"in","dest-queue":"out","src-prefetch-count":50,"src-delete-after":%d`, total)
		for deadline := time.Now().Add(10 * time.Second); r.Messages("out") < 100 && time.Now().Before(deadline); {
		}
		stored := bt.ValueOf[int](t)(r.QueueDelete("out", false, false, false))
		r.awaitDeleted()
		if stored += bt.ValueOf[int](t)(r.QueueDelete("out", false, false, false)); stored != total {
			t.Fatalf(bt.BrokenPromise+"the deleted queue and its successor held %d messages, want %d", stored, total)
		}
	}
}

func TestAShovelContinuesWhenItsSourceIsDeleted(t *testing.T) {
	t.Parallel()
	r := newShovelRig(t)
	r.put(`"src-queue":"in","src-predeclared":true,"dest-queue":"out"`)
	r.await(apitypes.LinkRunning, "")
	bt.ValueOf[int](t)(r.QueueDelete("in", false, false, false))
	r.await(apitypes.LinkTerminated, "no queue 'in'")
	r.Declare("in", nil)
	r.PublishRange("in", 0, 3)
	bt.ExpectRange(t, r.Subscribe("out"), 0, 3)
}

func TestAShovelTakesExactlyItsNumberOfMessages(t *testing.T) {
	t.Parallel()
	r := newShovelRig(t)
	r.PublishRange("in", 0, 10)
	r.put(`"src-queue":"in","dest-queue":"out","src-prefetch-count":7,"delete-after":25`)
	bt.AwaitEmpty(t, r.broker, "in")
	r.PublishRange("in", 10, 40)
	r.awaitDeleted()
	if got := r.Take("in", 2); got != "25 26" {
		t.Errorf("the source continues with %q, want 25 and 26, never delivered before", got)
	}
	r.put(`"src-queue":"in","dest-queue":"rest","src-delete-after":"queue-length"`)
	r.awaitDeleted()
	r.put(`"src-queue":"in","dest-queue":"rest","src-delete-after":"queue-length"`)
	r.awaitDeleted()
	if in, out, rest := r.Messages("in"), r.Messages("out"), r.Messages("rest"); in != 0 || out != 25 || rest != 13 {
		t.Errorf(bt.BrokenPromise+"the queues hold %d, %d and %d messages, want 0, 25 and 13", in, out, rest)
	}
}

func TestAShovelNamesItsConsumerAndEndsAfterItsDuration(t *testing.T) {
	t.Parallel()
	r := newShovelRig(t)
	r.put(`"src-queue":"in","dest-queue":"out","src-consumer-name":"mover","src-delete-after-duration":3600`)
	wait.For(t, "the consumer with the given tag", func() bool {
		return strings.Contains(bt.Request(t, r.broker, bt.Guest, http.MethodGet, "consumers", "", 200), `"consumer_tag":"mover"`)
	})
	began := time.Now()
	r.put(`"src-queue":"in","dest-queue":"out","src-delete-after-duration":1`)
	r.awaitDeleted()
	if time.Since(began) < time.Second {
		t.Errorf("the shovel was deleted after %v, want at least a second", time.Since(began))
	}
}

func TestAShovelSaysWhyItFails(t *testing.T) {
	t.Parallel()
	r := newShovelRig(t)
	address, silent := r.broker.AMQPAddr().String(), bt.ListenLoopback(t)
	defer silent.Close()
	bt.AddUser(t, r.broker, ".*", ".*", ".*")
	for uri, why := range map[string]string{
		"amqp://u:secret@" + bt.FreeAddress(t):                                 "is down or unreachable: connect: connection refused",
		"amqp://u:secret@" + address:                                           "refused the login",
		"amqp://u:u@" + address + "/nowhere":                                   "nowhere",
		"amqp://u:secret@" + silent.Addr().String() + "?connection_timeout=50": "did not answer within 50ms",
		"amqps://u:secret@" + address:                                          "TLS handshake",
	} {
		r.put(`"src-queue":"in","dest-uri":%q,"dest-queue":"out"`, uri)
		if link := r.await(apitypes.LinkTerminated, why); !strings.HasPrefix(link.Reason, "destination amqp") || strings.Contains(fmt.Sprint(link), "secret") {
			t.Errorf("got the status %+v, want it to name the destination without the password", link)
		}
	}
	r.put(`"src-queue":"in","dest-queue":"absent","dest-predeclared":true`)
	r.await(apitypes.LinkTerminated, "no queue 'absent'")
}

func TestALocalEndFollowsItsOwnersPermissions(t *testing.T) {
	t.Parallel()
	r := newShovelRig(t)
	bt.AddUser(t, r.broker, ".*", ".*", ".*", "policymaker")
	r.as = "u:u"
	r.put(`"src-uri":"amqp://guest:guest@","src-queue":"in","dest-queue":"out"`)
	for i, revoked := range [][2]string{{".*", "^$"}, {"^$", ".*"}} {
		r.await(apitypes.LinkRunning, "")
		bt.AddUser(t, r.broker, ".*", revoked[0], revoked[1], "policymaker")
		r.PublishRange("in", i, i+1)
		r.await(apitypes.LinkTerminated, "refused for user 'u'")
		if n := r.Messages("out"); n != i {
			t.Fatalf("the destination has %d messages, want %d", n, i)
		}
		bt.AddUser(t, r.broker, ".*", ".*", ".*", "policymaker")
		bt.AwaitEmpty(t, r.broker, "in")
	}
}

func TestABlockedShovelHoldsFewMessagesAndStops(t *testing.T) {
	t.Parallel()
	from, to := newShovelRig(t), newShovelRig(t)
	to.Declare("out", nil)
	blocked, _ := bt.StartBroker(t, func(c *broker.Config) { c.DiskFreeLimit = math.MaxInt64 })
	const count, size = 60, 1 << 20
	for i := range count {
		from.PublishConfirmed("in", amqp091.Publishing{MessageId: fmt.Sprint(i), Body: make([]byte, size)})
	}
	from.put(`"src-queue":"in","dest-uri":"amqp://%s","dest-exchange":"amq.direct"`, blocked.AMQPAddr())
	from.await(apitypes.LinkRunning, "blocks publishers")
	read := func() (most uint64) {
		for _, c := range bt.Get[[]apitypes.Connection](t, from.broker, "connections") {
			most = max(most, c.BytesOut)
		}
		return most
	}
	wait.For(t, "the shovel to read ahead", func() bool { return read() > 30*size })
	bt.Queue(t, from.broker, "in")
	if n := read(); n > 40*size {
		t.Errorf("the shovel has read %d MiB, want about 32", n/size)
	}
	from.put(`"src-queue":"in","dest-uri":%q,"dest-queue":"out"`, to.uri())
	deliveries := to.Subscribe("out")
	for i := range count {
		if d := bt.Next(t, deliveries); d.MessageId != fmt.Sprint(i) || len(d.Body) != size {
			t.Fatalf(bt.BrokenPromise+"got message %s of %d bytes, want message %d", d.MessageId, len(d.Body), i)
		}
	}
}

func TestAShovelUsesTheTLSOptionsOfItsURI(t *testing.T) {
	t.Parallel()
	ca := testcert.NewAuthority(t)
	server, client := ca.Issue("server"), ca.Issue("guest")
	r := newShovelRig(t, func(c *broker.Config) {
		c.AMQPS, c.TLSCert, c.TLSKey, c.TLSClientCA = "127.0.0.1:0", server.CertFile, server.KeyFile, ca.CAFile
	})
	trust, login := "&cacertfile="+ca.CAFile, "certfile="+client.CertFile+"&keyfile="+client.KeyFile
	for i, c := range []struct{ query, why string }{
		{login + trust, ""},
		{login, "unknown authority"},
		{login + "&verify=verify_none&auth_mechanism=amqplain", ""},
		{login + trust + "&auth_mechanism=external", "does not offer"},
		{login + trust + "&server_name_indication=other", "other"},
		{login + trust + "&server_name_indication=disable", ""},
		{login + "&server_name_indication=disable", "unknown authority"},
		{trust, "certificate required"},
		{login + "&cacertfile=" + t.TempDir(), "regular file"},
	} {
		r.put(`"src-queue":"in","dest-uri":"amqps://%s?%s","dest-queue":"out%d"`, r.broker.AMQPSAddr(), c.query, i)
		if c.why == "" {
			r.await(apitypes.LinkRunning, "")
		} else {
			r.await(apitypes.LinkTerminated, c.why)
		}
	}
}

func TestAURIsTLSOptionsOverrideTheBrokersDefaults(t *testing.T) {
	t.Parallel()
	ca := testcert.NewAuthority(t)
	server, client := ca.Issue("server"), ca.Issue("guest")
	r := newShovelRig(t, func(c *broker.Config) {
		c.AMQPS, c.TLSCert, c.TLSKey, c.TLSClientCA = "127.0.0.1:0", server.CertFile, server.KeyFile, ca.CAFile
		c.LinkTLS = "cacertfile=" + ca.CAFile + "&certfile=" + client.CertFile + "&keyfile=" + client.KeyFile
	})
	r.put(`"src-queue":"in","dest-uri":"amqps://%s"`, r.broker.AMQPSAddr())
	r.await(apitypes.LinkRunning, "")
	r.put(`"src-queue":"in","dest-uri":"amqps://%s?cacertfile=%s"`, r.broker.AMQPSAddr(), testcert.NewAuthority(t).CAFile)
	r.await(apitypes.LinkTerminated, "unknown authority")
}
