package streams

import (
	"slices"
	"strings"
	"testing"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"github.com/mirrormq/mirrormq/broker"
	bt "github.com/mirrormq/mirrormq/broker/internal/brokertest"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/testsupport/wait"
)

const offsetsPath, cutPath = "queues/%2f/s/offsets", "queues/%2f/s/cut"

func expectOffsets(t *testing.T, b *broker.Broker, want ...apitypes.StoredOffset) {
	t.Helper()
	if got := bt.Get[apitypes.StoredOffsets](t, b, offsetsPath).Offsets; !slices.Equal(got, want) {
		t.Fatalf("got the offsets %+v, want %+v", got, want)
	}
}

// readAs starts a named reader, and acks its first mark.
func readAs(t *testing.T, b *broker.Broker, name string, from any) reader {
	t.Helper()
	r := read(t, b, 1, amqp091.Table{"x-stream-reader": name, "x-stream-marks": true, "x-stream-offset": from})
	bt.Must(t, bt.Next(t, r.deliveries).Ack(false))
	return r
}

func TestACutAndOffsetsSurviveAFailoverARestartAndABackup(t *testing.T) {
	t.Parallel()
	cluster := bt.StartFormedCluster(t, 4, func(c *broker.Config) { c.Copies, c.Groups = 3, 1 })
	fill(bt.NewClient(t, cluster.Brokers["b1"]))
	group := bt.GroupOf(t, cluster.Brokers["b1"], "s")
	leader, outsider := cluster.Leader(group), cluster.Brokers[cluster.Outsider(group)]
	r := readAs(t, outsider, "slow", "1h")
	r.expect(0, 9)
	bt.Must(t, r.Channel.Close())
	bt.Request(t, outsider, bt.Guest, "PUT", offsetsPath+"?name=gone", `{"offset":5}`, 201)
	bt.Request(t, outsider, bt.Guest, "DELETE", offsetsPath+"?name=gone", "", 204)
	bt.ExpectAnswer(t, outsider, bt.Guest, "POST", cutPath, `{"offset":123}`, 200, `"messages":123,"readers":[{"name":"slow","loses":113}]`)
	bt.ExpectAnswer(t, cluster.Brokers[leader], bt.Guest, "GET", "queues/%2f/s", "", 200, `"purged":123`)
	check := func(b *broker.Broker) {
		t.Helper()
		expectOffsets(t, b, apitypes.StoredOffset{Name: "slow", Offset: 9, Lag: 77, Missed: 113})
		for _, from := range []any{"first", 122, "1h"} {
			readFrom(t, b, from).expect(123, 199)
		}
	}
	check(outsider)
	cluster.Stop(leader)
	cluster.Leader(group, leader)
	check(outsider)
	cluster.Start(leader)
	check(cluster.Brokers[leader])
	restored, _ := bt.StartBroker(t)
	bt.RestoreTo(t, restored, "", bt.BackupOf(t, outsider, ""), 200)
	check(restored)
}

func TestACutHasAPreviewAndReachesConnectedReaders(t *testing.T) {
	b, c, data := start(t)
	fill(c)
	r := readAs(t, b, "n", "first")
	held := bt.Next(t, r.deliveries)
	bt.Request(t, b, bt.Guest, "PUT", offsetsPath+"?name=ahead", `{"offset":152}`, 201)
	bt.AddUser(t, b, ".*", "", ".*", "management") // This user can't list the reader's connection.
	bt.ExpectAnswer(t, b, "u:u", "PUT", offsetsPath+"?name=n", `{"offset":5}`, 409, "stop it first")
	cut := bt.Decode[apitypes.StreamCut](t, bt.Request(t, b, "u:u", "POST", cutPath+"?dry-run=1", `{"offset":153}`, 200))
	if len(cut.Readers) != 2 || cut.Readers[0].Connection == "" || cut.Readers[1].Loses != 153 || len(browse(t, b, "")) != 200 {
		t.Fatalf("got %+v, want the connection and the offset of the reader n, and no change", cut)
	}
	bt.Request(t, b, "u:u", "POST", cutPath, `{"offset":153}`, 200)
	next := int64(0)
	for d := held; next < 200; d = bt.Next(t, r.deliveries) {
		bt.Must(t, d.Ack(false))
		if removed, isMark := d.Headers["x-stream-removed"].(int64); isMark {
			next += removed
		} else if d.Headers["x-stream-offset"] == next {
			next++
		} else {
			t.Fatalf("got %v, want the offset %d or a mark", d.Headers, next)
		}
	}
	readFrom(t, bt.StartIn(t, bt.CrashCopy(t, data)), "first").expect(153, 199)
	bt.Request(t, b, "u:u", "POST", cutPath, `{"offset":200}`, 200)
	wait.For(t, "no files", func() bool { return len(files(t, data, "")) == 0 })
	publish(c, 200, 201)
	readFrom(t, b, "first").expect(200, 201)
}

func TestChangesOfStreamsAreChecked(t *testing.T) {
	b, c, _ := start(t)
	declare(c)
	publish(c, 0, 4)
	c.Declare("q", nil)
	bt.AddUser(t, b, "^x(-0)?$", ".*", "^[sx]$", "management")
	const super = "stream/super-streams/%2f/"
	for _, step := range []struct {
		as, method, path, body string
		code                   int
		want                   string
	}{
		{bt.Guest, "GET", "queues/%2f/q/offsets", "", 400, "not a stream"},
		{bt.Guest, "PUT", offsetsPath + "?name=n", `{}`, 400, "whole number"},
		{bt.Guest, "PUT", offsetsPath + "?name=n", `{"offset":5}`, 400, "from -1 to 4"},
		{bt.Guest, "PUT", offsetsPath + "?name=" + strings.Repeat("n", 256), `{"offset":1}`, 400, "256 bytes"},
		{bt.Guest, "DELETE", offsetsPath + "?name=n", "", 404, "no offset"},
		{bt.Guest, "POST", cutPath, `{"offset":6}`, 400, "at most 5"},
		{bt.Guest, "POST", cutPath, `{"offset":-1}`, 400, "from 0 on"},
		{"u:u", "POST", cutPath, `{"offset":1}`, 401, "refused"},
		{"u:u", "GET", "queues/%2f/q/offsets", "", 401, "refused"},
		{"u:u", "PUT", super + "x", `{"partitions":2}`, 401, "x-1"},
		{bt.Guest, "PUT", super + "x", `{"partitions":1001}`, 400, "1 to 1000"},
		{bt.Guest, "PUT", super + "x", `{"partitions":2,"arguments":{"max-age":"soon"}}`, 400, "max-age"},
		{bt.Guest, "GET", "exchanges/%2f/x", "", 404, ""},
		{bt.Guest, "PUT", super + "x", `{"partitions":2}`, 204, ""},
		{"u:u", "DELETE", super + "x", "", 401, "x-1"},
		{bt.Guest, "GET", "queues/%2f/x-0", "", 200, `"stream"`},
		{bt.Guest, "POST", "bindings/%2f/e/x/q/s", `{}`, 201, ""},
		{bt.Guest, "DELETE", super + "x", "", 204, ""},
		{bt.Guest, "GET", "queues/%2f/x-0", "", 404, ""},
		{bt.Guest, "DELETE", super + "amq.direct", "", 404, "no super stream"},
		{"u:u", "GET", offsetsPath, "", 200, `"first_offset":0,"next_offset":5,"offsets":[]`},
	} {
		bt.ExpectAnswer(t, b, step.as, step.method, step.path, step.body, step.code, step.want)
	}
}

func TestALateAckDoesNotUndoAnOperatorsOffset(t *testing.T) {
	b, c, _ := start(t)
	declare(c)
	publish(c, 0, 4)
	r := readAs(t, b, "n", 3)
	late := bt.Next(t, r.deliveries)
	bt.Must(t, r.Cancel(late.ConsumerTag, false))
	bt.Request(t, b, bt.Guest, "PUT", offsetsPath+"?name=n", `{"offset":-1}`, 204)
	bt.Must(t, late.Ack(false))
	bt.Must(t, r.Channel.Close())
	expectOffsets(t, b, apitypes.StoredOffset{Name: "n", Offset: -1, Lag: 5})
	r = readAs(t, b, "n", "next")
	r.expect(0, 1)
	bt.Must(t, r.Channel.Close())
	expectOffsets(t, b, apitypes.StoredOffset{Name: "n", Offset: 1, Lag: 3})
}

func TestAPreviewDoesNotHoldForALaterStreamOfTheSameName(t *testing.T) {
	b, c, _ := start(t)
	declare(c)
	publish(c, 0, 4)
	preview := bt.Decode[apitypes.StreamCut](t, bt.Request(t, b, bt.Guest, "POST", cutPath+"?dry-run=true", `{"offset":3}`, 200))
	request := `{"offset":3,"stream_id":"` + preview.StreamID + `"}`
	bt.Request(t, b, bt.Guest, "POST", cutPath, request, 200)
	bt.Request(t, b, bt.Guest, "DELETE", "queues/%2f/s", "", 204)
	declare(c)
	publish(c, 0, 4)
	bt.ExpectAnswer(t, b, bt.Guest, "POST", cutPath, request, 409, "declared again")
	bt.ExpectAnswer(t, b, bt.Guest, "PUT", offsetsPath+"?name=n", request, 409, "declared again")
	readAs(t, b, "n", "first").expect(0, 4)
}

func TestAMarkReportsACutThatLeavesNoMessage(t *testing.T) {
	b, c, _ := start(t)
	declare(c)
	publish(c, 0, 4)
	r := read(t, b, 1, amqp091.Table{"x-stream-marks": true, "x-stream-offset": "first"})
	first := bt.Next(t, r.deliveries)
	bt.Request(t, b, bt.Guest, "POST", cutPath, `{"offset":5}`, 200)
	bt.Must(t, first.Ack(false))
	if got := bt.Next(t, r.deliveries).Headers; got["x-stream-removed"] != int64(5) || got["x-stream-end"] != true {
		t.Fatalf("got %v, want a mark with 5 removed messages and the end", got)
	}
}

func TestAnOffsetBeyondTheEndRefusesItsReader(t *testing.T) {
	b, c, _ := start(t)
	declare(c)
	bt.ExpectAnswer(t, b, bt.Guest, "PUT", offsetsPath+"?name=n", `{"offset":0}`, 400, "to -1")
	bt.Request(t, b, bt.Guest, "PUT", offsetsPath+"?name=n&force=true", `{"offset":0}`, 201)
	bt.Must(t, c.Qos(1, 0, false))
	_, err := c.Consume("s", "", false, false, false, false, amqp091.Table{"x-stream-reader": "n", "x-stream-marks": true})
	if err == nil || !strings.Contains(err.Error(), "would skip") {
		t.Fatalf("got %v, want a refusal", err)
	}
}
