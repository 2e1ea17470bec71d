package streamprotocol

import (
	"fmt"
	"net/url"
	"strings"
	"testing"
	"time"

	"github.com/rabbitmq/amqp091-go"
	"github.com/tidwall/gjson"

	"github.com/mirrormq/mirrormq/broker"
	bt "github.com/mirrormq/mirrormq/broker/internal/brokertest"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	st "github.com/mirrormq/mirrormq/internal/testsupport/streamtest"
	"github.com/mirrormq/mirrormq/internal/testsupport/wait"
	proto "github.com/mirrormq/mirrormq/internal/wire/streamproto"
)

// awaitList waits until the given fields of a list's items have the wanted values.
func (b served) awaitList(as, path, fields, want string) {
	b.t.Helper()
	wait.Until(b.t, path+" to have "+want, func() error {
		list := bt.Request(b.t, b.Broker, as, "GET", path, "", 200)
		if got := gjson.Get(list, "#.["+fields+"]").Raw; got != "["+want+"]" {
			return fmt.Errorf("got %s", got)
		}
		return nil
	})
}

func (b served) awaitSeries(listener string, series ...string) {
	b.t.Helper()
	wait.Until(b.t, "the metrics", func() error {
		_, text := bt.Fetch(b.t, bt.Guest, "GET", "http://"+b.Addr(listener).String()+"/metrics", "")
		for _, line := range series {
			if !strings.Contains(text, line+"\n") {
				return fmt.Errorf("want the line %s", line)
			}
		}
		return nil
	})
}

func TestEachBrokerListsAllReadersWithTheirLag(t *testing.T) {
	t.Parallel()
	cluster := bt.StartFormedCluster(t, 2, listen, func(c *broker.Config) { c.Copies = 1 })
	cluster.AwaitReplicas(1)
	outside := served{cluster.Brokers[cluster.Outsider(bt.FirstGroup)], t}
	leader := served{cluster.Brokers[cluster.Leader(bt.FirstGroup)], t}
	p, slow := leader.publisher(), outside.login("guest")
	p.Publish(one, 0, "a b")
	published := time.Now()
	cluster.Eventually("the clock to set the next chunk apart", func() bool { return time.Since(published) > 5*time.Millisecond })
	p.Publish(one, 0, "c d e")
	slow.Call(proto.OK, proto.Subscribe, one, "s", first, uint16(1), st.Words(single))
	slow.ExpectUpdate(one, true)(first)
	slow.Send(proto.StoreOffset, "n", "s", uint64(0))
	p.Subscribe(two, "s", first, single)
	p.Send(proto.StoreOffset, "gone", "s", uint64(2))
	ch := bt.OpenChannel(t, bt.Dial(t, outside.AMQPAddr().String()))
	bt.Must(t, ch.Qos(4, 0, false))
	_, err := ch.Consume("s", "", false, false, false, false, amqp091.Table{"x-stream-offset": "first"})
	bt.Must(t, err)

	for _, b := range []served{leader, outside} {
		b.awaitList(bt.Guest, "stream-readers/%2F/s", "name,state,offset,stored_offset,lag,retention_used,protocol",
			`["n","active",1,0,3,0,"stream"],["gone","absent",2,2,2,0],["","active",3,null,1,0,"AMQP 0-9-1"],["n","waiting",null,0,null,null,"stream"]`)
		b.awaitList(bt.Guest, "stream/consumers?sort=subscription_id", "offset_lag,activity_status", `[3,"single_active"],[0,"waiting"]`)
		b.awaitList(bt.Guest, "stream/publishers/%2F/s", "published,confirmed", `[5,5]`)
		b.awaitList(bt.Guest, "stream-copies/%2F/s", "committed_offset,readers", `[4,0]`) // The only consumer at the replica waits.
	}
	leader.awaitList(bt.Guest, "consumers?own=true", "active,activity_status", `[false,"waiting"]`)
	// A chunk has its group's time, which may be a little behind this test's clock.
	stored := bt.Get[apitypes.Browsed](t, leader.Broker, "queues/%2F/s/messages?offset=2").Messages[0].Stored
	age := func() int64 { return time.Now().UnixMilli() - stored }
	wait.Until(t, "each lag to have the age of the second chunk", func() error {
		least := age()
		for _, r := range bt.Get[[]apitypes.StreamReader](t, leader.Broker, "stream-readers") {
			switch {
			case r.State == apitypes.ReaderWaiting:
			case r.LagAge == nil:
				return fmt.Errorf("the lag of %q has no age", r.Name)
			case *r.LagAge < least || *r.LagAge > age():
				return fmt.Errorf("the lag of %q is %d ms old, want %d to %d", r.Name, *r.LagAge, least, age())
			}
		}
		return nil
	})

	slow.Socket.Close()
	p.ExpectUpdate(two, true)(next)
	outside.awaitList(bt.Guest, "stream/consumers", "offset,offset_lag,active", `[4,0,true]`)
}

func TestMetricsNameOvertakenReadersAndCountTheProtocol(t *testing.T) {
	b := start(t, func(c *broker.Config) { c.Prometheus = "127.0.0.1:0" })
	c := b.login("guest")
	c.Call(proto.OK, proto.Create, "s", st.Words("max-length-bytes=1 stream-max-segment-size-bytes=1"))
	c.Call(proto.OK, proto.DeclarePublisher, one, "", "s")
	c.Call(proto.NoStream, proto.DeclarePublisher, two, "", "missing")
	c.Publish(one, 0, "a")
	c.Call(proto.OK, proto.Subscribe, one, "s", first, uint16(1), st.Words("name=slow"))
	c.ExpectChunk(one, "0:a")
	c.Send(proto.StoreOffset, "gone", "s", uint64(1))
	c.Publish(one, 0, "b c")
	c.Publish(one, 0, "d")
	c.Call(proto.OK, proto.Subscribe, two, "s", first, uint16(0), st.Words("name=new"))

	b.awaitList(bt.Guest, "stream-readers", "name,lag,missed", `["slow",1,2],["gone",1,1],["new",1,0]`)
	b.awaitSeries("http",
		`reader_retention_used_ratio{position="live",queue="s",reader="slow",vhost="/"} 1`,
		`reader_retention_used_ratio{position="stored",queue="s",reader="gone",vhost="/"} 1`)
	b.awaitSeries("prometheus", `global_publishers{protocol="stream"} 1`, `global_consumers{protocol="stream"} 2`, `consumer_max_offset_lag 3`)
	c.Socket.Close()
	b.awaitSeries("prometheus", `global_consumers{protocol="stream"} 0`,
		`received_total{protocol="stream"} 4`, `received_total{protocol="amqp091"} 0`, `confirmed_total{protocol="stream"} 4`,
		`delivered_total{protocol="stream"} 1`, `error_stream_does_not_exist_total{protocol="stream"} 1`)
}

func TestTheListsOfStreamsObeyTheViewersRights(t *testing.T) {
	b := start(t)
	b.publisher().Subscribe(one, "s", first, "name=n")
	b.put("users/u", `{"password":"u","tags":"management"}`)
	b.awaitList("u:u", "stream-readers", "name", "")
	b.put("permissions/%2F/u", `{"configure":"","write":"","read":".*"}`)
	b.awaitList("u:u", "stream-readers", "name,consumer_tag,channel_details", `["n"]`)
	for _, kind := range []string{"connections", "consumers", "publishers"} {
		b.awaitList("u:u", "stream/"+kind, "name", "")
	}
	connection := "stream/connections/%2F/" + url.PathEscape(b.connections()[0].Name)
	bt.Request(t, b.Broker, "u:u", "GET", connection+"/consumers", "", 401)
	bt.Request(t, b.Broker, "u:u", "DELETE", connection, "", 401)
	bt.Request(t, b.Broker, bt.Guest, "DELETE", connection, "", 204)
	b.awaitList(bt.Guest, "stream/publishers", "published", "")
}
