package streams

import (
	"bytes"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"github.com/mirrormq/mirrormq/broker"
	bt "github.com/mirrormq/mirrormq/broker/internal/brokertest"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/model/backupfile"
	"github.com/mirrormq/mirrormq/internal/model/chunks"
	"github.com/mirrormq/mirrormq/internal/streamfiles"
	"github.com/mirrormq/mirrormq/internal/testsupport/wait"
	"github.com/mirrormq/mirrormq/log"
)

// browse pages through the stream "s". It also checks that each message has its offset as its body.
func browse(t *testing.T, b *broker.Broker, query string) (all []apitypes.BrowsedMessage) {
	t.Helper()
	for after := new(string); after != nil; {
		page := bt.Get[apitypes.Browsed](t, b, "queues/%2f/s/messages?count=37&after="+*after+query)
		all, after = append(all, page.Messages...), page.Next
	}
	for _, m := range all {
		if fmt.Sprint(*m.Offset) != m.Payload {
			t.Fatalf("got %q at offset %d, want the offset as the body", m.Payload, *m.Offset)
		}
	}
	return all
}

func TestAnOperatorBrowsesByOffsetAndByTime(t *testing.T) {
	b, c, _ := start(t)
	fill(c)
	last := browse(t, b, "&offset=199")[0].Stored
	browsed := time.Now()
	wait.For(t, "a later time", func() bool { return time.Since(browsed) > 2*time.Millisecond })
	publish(c, 200, 249)
	for query, want := range map[string]int{
		"": 250, "&offset=0": 250, "&offset=123": 127, "&offset=250": 0, "&match=24&offset=100": 12,
		fmt.Sprint("&since=", last+1): 50, fmt.Sprint("&since=", last+3600_000): 0,
	} {
		if got := browse(t, b, query); len(got) != want || (want > 0 && *got[want-1].Offset != 249) {
			t.Errorf("%q: got %d messages, want %d up to the offset 249", query, len(got), want)
		}
	}
	c.Declare("q", nil)
	bt.ExpectAnswer(t, b, bt.Guest, "GET", "queues/%2f/q/messages?offset=1", "", 400, "only a stream")
	bt.ExpectAnswer(t, b, bt.Guest, "GET", "queues/%2f/s/messages?since=-1", "", 400, "since: want")
}

func TestRetainedMessagesAreNoBacklog(t *testing.T) {
	b, c, data := start(t)
	declare(c, "x-stream-max-segment-size-bytes", smallSegments, "x-max-length-bytes", 3*smallSegments)
	for i := 0; i < 400; i += 10 {
		publish(c, i, i+9)
	}
	c.Declare("q", nil)
	c.PublishRange("q", 0, 1)
	wait.For(t, "a finding for the queue", func() bool { return len(bt.Queue(t, b, "q").Attention) > 0 })
	retained, s := browse(t, b, ""), bt.Queue(t, b, "s")
	want := apitypes.QueueStream{First: *retained[0].Offset, Next: 400, Committed: 399, Segments: uint64(len(files(t, data, ".segment")))}
	if *s.QueueStream != want || want.First == 0 || s.Messages != uint64(len(retained)) || len(s.Attention) > 0 || s.Memory > 1000 {
		t.Errorf("got %+v in %+v, want %+v, no findings and little memory", s.QueueStream, s, want)
	}
	size := 0
	for _, path := range files(t, data, "") {
		size += len(bt.ValueOf[[]byte](t)(os.ReadFile(path)))
	}
	flip(t, files(t, data, ".index")[1])
	for _, m := range retained { // One of these searches meets the damage.
		bt.Get[apitypes.Browsed](t, b, fmt.Sprint("queues/%2f/s/messages?count=1&offset=", *m.Offset))
	}
	_, metrics := bt.Fetch(t, bt.Guest, "GET", "http://"+b.HTTPAddr().String()+"/metrics", "")
	for _, line := range []string{"messages_ready 1", "stream_files_damaged_total 1", fmt.Sprint("stream_disk_bytes ", size)} {
		if !strings.Contains(metrics, "\nmirrormq_"+line+"\n") {
			t.Errorf("the metrics lack %q", line)
		}
	}
}

func TestAStreamCountsItsDeliveriesAndAcks(t *testing.T) {
	b, c, _ := start(t)
	fill(c)
	readFrom(t, b, 150).expect(150, 199)
	readFrom(t, b, 190).expect(190, 199)
	wait.For(t, "60 deliveries and 60 acks", func() bool {
		stats := bt.Get[struct {
			Stats struct{ Deliver, Ack int } `json:"message_stats"`
		}](t, b, "queues/%2f/s").Stats
		return stats.Deliver == 60 && stats.Ack == 60
	})
	s := bt.Queue(t, b, "s")
	if s.Messages != 200 || len(s.Attention) > 0 {
		t.Errorf("got %+v, want 200 messages and no findings", s)
	}
}

func verify(t *testing.T, data string) streamfiles.Report {
	t.Helper()
	states := bt.ValueOf[log.Report](t)(log.Verify(filepath.Join(data, "log"))).States
	return bt.ValueOf[streamfiles.Report](t)(broker.VerifyStreams(data, states))
}

func TestVerifyNamesTheDamageInStreams(t *testing.T) {
	b, c, data := start(t)
	fill(c)
	bt.StopBroker(t, b)
	segments, indexes := files(t, data, ".segment"), files(t, data, ".index")
	tail := segments[len(segments)-1]
	bt.Must(t, os.WriteFile(tail, append(bt.ValueOf[[]byte](t)(os.ReadFile(tail)), "torn"...), 0o600))
	if r := verify(t, data); r.Segments != len(segments) || len(r.Damaged) > 0 {
		t.Fatalf("got %+v, want %d intact segments", r, len(segments))
	}
	bt.Must(t, os.Remove(segments[0]))
	flip(t, segments[1])
	flip(t, indexes[2])
	bt.Must(t, os.Truncate(indexes[3], 30))
	want := []string{segments[0] + " at byte 0:", segments[1] + " at byte ", indexes[2] + " at byte ", indexes[3] + " at byte 24:"}
	got := verify(t, data).Damaged
	for i := range want {
		if len(got) != len(want) || !strings.HasPrefix(got[i].Error(), want[i]) {
			t.Fatalf("got %v, want %q", got, want)
		}
	}
}

func TestVerifyAcceptsRetentionAfterTheCheckpoint(t *testing.T) {
	b, c, data := start(t)
	fill(c)
	bt.StopBroker(t, b)
	b = bt.StartIn(t, data)
	bt.Request(t, b, bt.Guest, "PUT", "policies/%2f/p", `{"pattern":"s","definition":{"max-length-bytes":1}}`, 201)
	wait.For(t, "retention", func() bool { return len(files(t, data, "")) == 2 })
	if r := verify(t, bt.CrashCopy(t, data)); len(r.Damaged) > 0 || r.Segments != 1 {
		t.Errorf("got %+v, want one segment and no damage", r)
	}
}

func TestABackupBringsAStreamWithItsOffsetsAndTimes(t *testing.T) {
	t.Parallel()
	cluster := bt.StartFormedCluster(t, 2, func(c *broker.Config) { c.Copies, c.Groups = 1, 1 })
	from := cluster.Brokers[cluster.Running()[0]]
	c := bt.NewClient(t, from)
	declare(c, "x-stream-max-segment-size-bytes", smallSegments, "x-max-length-bytes", 3*smallSegments)
	for i := 0; i < 400; i += 10 {
		publish(c, i, i+9)
	}
	c.Declare("q", nil)
	c.PublishRange("q", 0, 3)
	want := browse(t, from, "")
	saved := bt.BackupOf(t, cluster.Brokers[cluster.Outsider(bt.GroupOf(t, from, "s"))], "")
	summary := bt.ValueOf[*backupfile.Summary](t)(bt.ValueOf[*backupfile.Reader](t)(backupfile.NewReader(bytes.NewReader(saved))).Summarize(func(uint64) {}))
	to, _ := bt.StartBroker(t)
	restored := bt.Decode[apitypes.Restored](t, bt.RestoreTo(t, to, "", saved, 200))
	got := browse(t, to, "")
	if n := uint64(len(want) + 3); len(got) != len(want) || restored.Messages != n || summary.Messages != n || saved[len("MQBACKUP")] != 3 {
		t.Fatalf("got %d messages in the stream, %+v and %+v, want %d in all and version 3", len(got), restored, summary, n)
	}
	for i := range want {
		if *got[i].Offset != *want[i].Offset || got[i].Stored != want[i].Stored {
			t.Fatalf("got %+v, want %+v", got[i], want[i])
		}
	}
	publish(bt.NewClient(t, to), 400, 401)
	r := readFrom(t, to, 390)
	r.expect(390, 399)
	r.expectBodies(400, 401)
	if answer := bt.RestoreTo(t, to, "?append=true", saved, 409); !strings.Contains(answer, "has had 402 messages") {
		t.Errorf("got %s, want a refusal because the stream is used", answer)
	}
}

func TestRetentionDuringABackupLeavesNoGap(t *testing.T) {
	b, c, data := start(t)
	declare(c, "x-stream-max-segment-size-bytes", 1)
	const n = 24 // These are more megabytes than the sockets hold.
	for range n {
		c.PublishConfirmed("s", amqp091.Publishing{Body: make([]byte, 1<<20)})
	}
	answer := bt.ValueOf[*http.Response](t)(http.Get("http://guest:guest@" + b.HTTPAddr().String() + "/api/backup"))
	defer answer.Body.Close()
	var saved bytes.Buffer
	bt.ValueOf[int64](t)(io.CopyN(&saved, answer.Body, 2<<20))
	bt.Request(t, b, bt.Guest, "PUT", "policies/%2f/p", `{"pattern":"s","definition":{"max-length-bytes":1}}`, 201)
	wait.For(t, "retention", func() bool { return len(files(t, data, "")) == 2 })
	bt.ValueOf[int64](t)(saved.ReadFrom(answer.Body))
	data = t.TempDir()
	to := bt.StartIn(t, data)
	restored := bt.Decode[apitypes.Restored](t, bt.RestoreTo(t, to, "", saved.Bytes(), 200))
	if s := bt.Queue(t, to, "s"); s.First != n-1 || s.Next < n+chunks.JumpSize || restored.Messages != 1 {
		t.Errorf("got %+v and %+v, want only the last message", s.QueueStream, restored)
	}
	wait.For(t, "the files of one segment", func() bool { return len(files(t, data, "")) == 2 })
}
