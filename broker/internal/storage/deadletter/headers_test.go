package deadletter

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/storage/queueargs"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
)

// showField prints a field with its type. It sorts the keys of tables, and omits times because
// they differ from run to run.
func showField(v any) string {
	switch v := v.(type) {
	case amqp.Table:
		var fields []string
		for _, key := range slices.Sorted(maps.Keys(v)) {
			if _, isTime := v[key].(time.Time); !isTime {
				fields = append(fields, key+"="+showField(v[key]))
			}
		}
		return "{" + strings.Join(fields, " ") + "}"
	case []any:
		var elements []string
		for _, e := range v {
			elements = append(elements, showField(e))
		}
		return "[" + strings.Join(elements, " ") + "]"
	}
	return fmt.Sprintf("%T(%v)", v, v)
}

// rejectedIn returns the death of a message that was rejected in a queue.
func rejectedIn(queue, exchange, key string) death {
	return death{queue: queue, exchange: exchange, reason: Rejected, key: key, at: time.Unix(1700000000, 0)}
}

// The expected headers come from RabbitMQ 3.10.8. Versions from 3.13 on add the x-last-death
// headers, which the test removes before comparing.
func TestBehaviour23HeadersAreRabbitMQs(t *testing.T) {
	for _, test := range []struct {
		name       string
		headers    amqp.Table
		expiration string
		deaths     []death
		rekeyed    bool
		want       []string // after each death
	}{
		{
			name:       "a message dies in two queues, then again in the first",
			headers:    amqp.Table{"h": int32(1), "CC": []any{"c1", "c2"}, "BCC": []any{"b1"}},
			expiration: "60000",
			rekeyed:    true,
			deaths:     []death{rejectedIn("q1", "x", "k"), rejectedIn("d1", "dlx", "dk"), rejectedIn("q1", "", "q1")},
			want: []string{
				"{h=int32(1) x-death=[" +
					"{count=int64(1) exchange=string(x) original-expiration=string(60000) queue=string(q1) reason=string(rejected) routing-keys=[string(k) string(c1) string(c2)]}" +
					"] x-first-death-exchange=string(x) x-first-death-queue=string(q1) x-first-death-reason=string(rejected)}",
				"{h=int32(1) x-death=[" +
					"{count=int64(1) exchange=string(dlx) queue=string(d1) reason=string(rejected) routing-keys=[string(dk)]} " +
					"{count=int64(1) exchange=string(x) original-expiration=string(60000) queue=string(q1) reason=string(rejected) routing-keys=[string(k) string(c1) string(c2)]}" +
					"] x-first-death-exchange=string(x) x-first-death-queue=string(q1) x-first-death-reason=string(rejected)}",
				"{h=int32(1) x-death=[" +
					"{count=int64(2) exchange=string(x) original-expiration=string(60000) queue=string(q1) reason=string(rejected) routing-keys=[string(k) string(c1) string(c2)]} " +
					"{count=int64(1) exchange=string(dlx) queue=string(d1) reason=string(rejected) routing-keys=[string(dk)]}" +
					"] x-first-death-exchange=string(x) x-first-death-queue=string(q1) x-first-death-reason=string(rejected)}",
			},
		},
		{
			name:       "a message without headers dies repeatedly in one queue",
			expiration: "50000",
			deaths:     []death{rejectedIn("self", "", "self"), rejectedIn("self", "", "self"), rejectedIn("self", "", "self")},
			want: []string{
				"{x-death=[{count=int64(1) exchange=string() original-expiration=string(50000) queue=string(self) reason=string(rejected) routing-keys=[string(self)]}] x-first-death-exchange=string() x-first-death-queue=string(self) x-first-death-reason=string(rejected)}",
				"{x-death=[{count=int64(2) exchange=string() original-expiration=string(50000) queue=string(self) reason=string(rejected) routing-keys=[string(self)]}] x-first-death-exchange=string() x-first-death-queue=string(self) x-first-death-reason=string(rejected)}",
				"{x-death=[{count=int64(3) exchange=string() original-expiration=string(50000) queue=string(self) reason=string(rejected) routing-keys=[string(self)]}] x-first-death-exchange=string() x-first-death-queue=string(self) x-first-death-reason=string(rejected)}",
			},
		},
		{
			name:    "CC stays if the queue sets no routing key",
			headers: amqp.Table{"CC": []any{"c1", "c2"}},
			deaths:  []death{rejectedIn("cc", "x", "kc")},
			want: []string{
				"{CC=[string(c1) string(c2)] x-death=[{count=int64(1) exchange=string(x) queue=string(cc) reason=string(rejected) routing-keys=[string(kc) string(c1) string(c2)]}] x-first-death-exchange=string(x) x-first-death-queue=string(cc) x-first-death-reason=string(rejected)}",
			},
		},
		{
			name:    "x-death from the client: a string",
			headers: amqp.Table{"x-death": "junk"},
			deaths:  []death{rejectedIn("q1", "x", "k")},
			want:    []string{"{x-death=[{count=int64(1) exchange=string(x) queue=string(q1) reason=string(rejected) routing-keys=[string(k)]}]}"},
		},
		{
			name:    "x-death from the client: a table",
			headers: amqp.Table{"x-death": amqp.Table{"queue": "q1"}},
			deaths:  []death{rejectedIn("q1", "x", "k")},
			want:    []string{"{x-death=[{count=int64(1) exchange=string(x) queue=string(q1) reason=string(rejected) routing-keys=[string(k)]}]}"},
		},
		{
			name:    "x-death from the client: an empty array",
			headers: amqp.Table{"x-death": []any{}},
			deaths:  []death{rejectedIn("q1", "x", "k")},
			want:    []string{"{x-death=[{count=int64(1) exchange=string(x) queue=string(q1) reason=string(rejected) routing-keys=[string(k)]}]}"},
		},
	} {
		t.Run(test.name, func(t *testing.T) {
			p := amqp.Properties{Headers: test.headers, Expiration: test.expiration}
			for i, d := range test.deaths {
				p = wired(t, p)
				d.applyTo(&p, test.rekeyed)
				for name, want := range map[string]string{
					"x-last-death-queue": d.queue, "x-last-death-exchange": d.exchange, "x-last-death-reason": "rejected",
				} {
					if p.Headers[name] != want {
						t.Errorf("%s is %v, want %q", name, p.Headers[name], want)
					}
				}
				if _, expires := amqp.RawProperties(p.Append(nil)).Expiration(); expires {
					t.Error("the dead letter has an expiration, want none")
				}
				shown := maps.Clone(p.Headers)
				maps.DeleteFunc(shown, func(key string, _ any) bool { return strings.HasPrefix(key, "x-last-") })
				if got := showField(shown); got != test.want[i] {
					t.Errorf("headers after death %d:\n got %s\nwant %s", i+1, got, test.want[i])
				}
			}
		})
	}
}

// wired encodes properties and parses them again.
func wired(t *testing.T, p amqp.Properties) (parsed amqp.Properties) {
	t.Helper()
	if err := parsed.Parse(p.Append(nil)); err != nil {
		t.Fatal(err)
	}
	return parsed
}

// A client may publish its own x-death header. RabbitMQ 3.13.7 keeps a table in that header only if
// the table has all six fields (mc_amqpl:recover_deaths).
func TestBehaviour23IncompleteXDeathTablesAreDropped(t *testing.T) {
	copied := func(queue string, count any, without ...string) amqp.Table {
		d := rejectedIn(queue, "x", "k")
		table := d.table(nil)
		table["count"] = count
		for _, name := range without {
			delete(table, name)
		}
		return table
	}
	for _, test := range []struct {
		name   string
		before any
		want   string
	}{
		{"x-death is void", nil, "q:1"},
		{"an array without tables", []any{"junk", int32(1)}, "q:1"},
		{"the Java client's old tables", []any{copied("old", nil, "count", "time"), copied("old", nil, "count", "time")}, "q:1"},
		{"no count", []any{copied("old", nil, "count"), copied("old", nil, "count")}, "q:1"},
		{"no time", []any{copied("q", int64(7), "time")}, "q:1"},
		{"a non-numeric count", []any{copied("q", "x")}, "q:1"},
		{"a 32-bit count", []any{copied("q", int32(7))}, "q:8"},
		{"a death in another queue is listed first", []any{copied("other", int64(2)), copied("q", int64(7))}, "q:8 other:2"},
		{"the same death twice", []any{copied("q", int64(3)), copied("q", int64(5))}, "q:4"},
	} {
		d, headers := rejectedIn("q", "x", "k"), amqp.Table{"x-death": test.before}
		queueargs.MarkDeaths(headers)
		d.record(headers, "", false)
		var got []string
		for _, event := range headers["x-death"].([]any) {
			got = append(got, fmt.Sprint(event.(amqp.Table)["queue"], ":", event.(amqp.Table)["count"]))
		}
		if strings.Join(got, " ") != test.want {
			t.Errorf("%s: x-death has the queues and counts %s, want %s", test.name, got, test.want)
		}
	}
}

func TestBehaviour23RepeatedDeathKeepsFirstTime(t *testing.T) {
	headers := amqp.Table{}
	first, second := rejectedIn("q", "x", "k"), rejectedIn("q", "x", "k")
	second.at = first.at.Add(time.Hour)
	first.record(headers, "", false)
	second.record(headers, "", false)
	if at := headers["x-death"].([]any)[0].(amqp.Table)["time"]; at != first.at {
		t.Errorf("time is %v, want %v", at, first.at)
	}
}

func TestCyclesAreDetected(t *testing.T) {
	deaths := func(pairs ...string) amqp.Table {
		var events []any
		for pair := range slices.Chunk(pairs, 2) {
			events = append(events, amqp.Table{"queue": pair[0], "reason": pair[1]})
		}
		return amqp.Table{"x-death": events}
	}
	for _, c := range []struct {
		headers amqp.Table
		want    bool
	}{
		{nil, false},
		{amqp.Table{"x-death": "what"}, false},
		{amqp.Table{"x-death": []any{"what"}}, false},
		{deaths("other", "expired"), false},
		{deaths("q", "expired"), true},
		{deaths("other", "expired", "q", "maxlen"), true},
		{deaths("q", "rejected"), false},
		{deaths("other", "rejected", "q", "expired"), false},
		{deaths("other", "expired", "q", "expired", "q", "rejected"), true},
	} {
		if got := isCycle("q", c.headers); got != c.want {
			t.Errorf("isCycle with the headers %v is %v, want %v", c.headers, got, c.want)
		}
	}
}
