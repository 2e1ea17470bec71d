package amqpcommands

import (
	"bytes"
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"
	"golang.org/x/text/encoding/unicode"

	"github.com/mirrormq/mirrormq/cli/internal/clitest"
	"github.com/mirrormq/mirrormq/cli/internal/exit"
	"github.com/mirrormq/mirrormq/client"
	"github.com/mirrormq/mirrormq/internal/testsupport/randomfields"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
	"github.com/mirrormq/mirrormq/internal/wire/amqpjson"
)

// fileMessages is the number of messages that pass through a file. The suite "message-files" raises it.
var fileMessages = flag.Int("file-messages", 2000, "pass this many random messages through a file")

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// inCodecTypes converts what amqp091-go has decoded, so that our codec can encode it.
func inCodecTypes(v any) any {
	switch v := v.(type) {
	case amqp091.Table:
		table := amqp.Table{}
		for name, field := range v {
			table[name] = inCodecTypes(field)
		}
		return table
	case []any:
		var array []any
		for _, element := range v {
			array = append(array, inCodecTypes(element))
		}
		return array
	case amqp091.Decimal:
		return amqp.Decimal(v)
	}
	return v
}

// fingerprint describes a delivery by its bytes in AMQP, which have nothing to do with JSON.
func fingerprint(t *testing.T, d *amqp091.Delivery) string {
	t.Helper()
	headers, err := amqp.AppendTable(nil, inCodecTypes(d.Headers).(amqp.Table))
	must(t, err)
	return fmt.Sprintf("%q, mode %d, priority %d, time %d, headers %q", []string{
		d.Exchange, d.RoutingKey, string(d.Body), d.ContentType, d.ContentEncoding, d.CorrelationId, d.ReplyTo, d.Expiration,
		d.MessageId, d.Type, d.UserId, d.AppId,
	}, d.DeliveryMode, d.Priority, d.Timestamp.Unix(), headers)
}

func fingerprints(t *testing.T, url, queue string, n int) (all []string) {
	t.Helper()
	_, ch := clitest.Connect(t, url)
	deliveries, err := ch.Consume(queue, "", true, false, false, false, nil)
	must(t, err)
	for range n {
		select {
		case d := <-deliveries:
			all = append(all, fingerprint(t, &d))
		case <-time.After(time.Minute):
			t.Fatalf("queue %s had %d messages, want %d", queue, len(all), n)
		}
	}
	return all
}

// fillRandomly puts the same random messages into each queue.
func fillRandomly(t *testing.T, url string, n int, queues ...string) {
	t.Helper()
	_, ch := clitest.Connect(t, url)
	exchange := clitest.UniqueName(t)
	must(t, ch.ExchangeDeclare(exchange, "fanout", false, true, false, false, nil))
	for _, queue := range queues {
		must(t, ch.QueueBind(queue, "", exchange, false, nil))
	}
	must(t, ch.Confirm(false))
	seed := rand.Uint64()
	t.Logf("seed %d", seed)
	r := rand.New(rand.NewPCG(seed, 0))
	var last *amqp091.DeferredConfirmation
	for range n {
		m := amqpjson.Message{Properties: randomfields.Properties(r), Body: randomfields.Bytes(r)}
		var err error
		last, err = ch.PublishWithDeferredConfirm(exchange, randomfields.Text(r), false, false, m.Publishing())
		must(t, err)
	}
	if !last.Wait() {
		t.Fatal("the last message was nacked")
	}
}

func TestRandomMessagesPassThroughAFileUnchanged(t *testing.T) {
	t.Parallel()
	url, _ := clitest.StartBroker(t)
	c := clitest.Shell{URL: url}
	n, source, twin := *fileMessages, c.Queue(t), c.Queue(t)
	fillRandomly(t, url, n, source, twin)
	want := fingerprints(t, url, twin, n)
	text := c.Run(t, "", "consume", source, "--json", "--count", fmt.Sprint(n)).Want(t, exit.OK).Stdout
	check := func(t *testing.T, text []byte) {
		path, target := filepath.Join(t.TempDir(), "messages.json"), c.Queue(t)
		must(t, os.WriteFile(path, text, 0o600))
		c.Run(t, "", "publish", target, "--input", "json", "--file", path).Want(t, exit.OK)
		for i, got := range fingerprints(t, url, target, n) {
			if got != want[i] {
				t.Fatalf("message %d is\n%s, want\n%s", i+1, got, want[i])
			}
		}
	}
	t.Run("as printed", func(t *testing.T) { check(t, []byte(text)) })
	t.Run("through jq", func(t *testing.T) {
		if _, err := exec.LookPath("jq"); err != nil {
			t.Skip("jq is not installed")
		}
		jq := exec.Command("jq", `walk(if type == "number" then . * 1 else . end)`) // From jq 1.7 on, only arithmetic rounds.
		jq.Stdin = strings.NewReader(text)
		rewritten, err := jq.Output()
		must(t, err)
		check(t, rewritten)
	})
}

// amqp091-go can neither see nor send these properties. peek reads them over HTTP, as the queue has stored them.
func TestEmptyPropertiesPassThroughAFile(t *testing.T) {
	t.Parallel()
	url, _ := clitest.StartBroker(t)
	c := clitest.Shell{URL: url}
	for _, properties := range []string{
		`{}`, `{"priority":0}`, `{"headers":{}}`,
		`{"app_id":"","cluster_id":"east","content_type":"","message_id":"","delivery_mode":0,"headers":{"a":true}}`,
	} {
		queue, want := c.Queue(t), `"properties":`+properties+","
		c.Run(t, recordsOf(want, "1", "2"), "publish", queue, "--input", "json").Want(t, exit.OK)
		for _, command := range []string{"peek", "get", "consume"} {
			if got := c.Run(t, "", command, queue, "--json").Want(t, exit.OK).Stdout; !strings.Contains(got, want) {
				t.Errorf("%s printed %s, want %s", command, got, want)
			}
		}
	}
}

func TestASkipBeyondTheInputIsRefused(t *testing.T) {
	t.Parallel()
	url, _ := clitest.StartBroker(t)
	c := clitest.Shell{URL: url}
	got := c.Run(t, recordsOf("", "1", "2"), "publish", c.Queue(t), "--input", "json", "--skip", "5").Want(t, exit.Usage)
	if !strings.Contains(got.Stderr, "the input has only 2") {
		t.Errorf("the error is %q, want the number of messages", got.Stderr)
	}
}

// recordsOf returns one line for each body.
func recordsOf(fields string, bodies ...string) string {
	var lines bytes.Buffer
	for _, body := range bodies {
		fmt.Fprintf(&lines, `{%s"payload":%q}`+"\n", fields, body)
	}
	return lines.String()
}

func TestRecordsGoWhereTheCommandLineSays(t *testing.T) {
	t.Parallel()
	url, _ := clitest.StartBroker(t)
	c := clitest.Shell{URL: url}
	named, bound, copied := c.Queue(t), c.Queue(t), c.Queue(t)
	c.Run(t, "", "bind", "amq.direct", bound, "-k", "k").Want(t, exit.OK)
	c.Run(t, "", "bind", "amq.topic", bound, "-k", "*").Want(t, exit.OK)
	record := recordsOf(fmt.Sprintf(`"exchange":"amq.direct","routing_key":"k","properties":{"headers":{"CC":[%q]}},`, copied), "a")
	for _, test := range []struct {
		args                 []string
		queue, exchange, key string
	}{
		{[]string{named}, named, "amq.direct", "k"},
		{nil, bound, "amq.direct", "k"},
		{[]string{"-e", "amq.topic"}, bound, "amq.topic", "k"},
		{[]string{"-e", "amq.topic", "-k", "other"}, bound, "amq.topic", "other"},
		{[]string{"-k", named}, named, "", named},
	} {
		c.Run(t, record, append([]string{"publish", "--input", "json", "-H", "n:=1.50:decimal"}, test.args...)...).Want(t, exit.OK)
		got := c.Run(t, "", "get", test.queue, "--json").Want(t, exit.OK).Stdout
		want := fmt.Sprintf(`{"exchange":%q,"routing_key":%q,"redelivered":false,"message_count":0,"properties":{"headers":{"CC":[%q],"n":1.50}},`,
			test.exchange, test.key, copied)
		if !strings.HasPrefix(got, want) {
			t.Errorf("publish %v gave %s, want %s…", test.args, got, want)
		}
	}
	c.Run(t, "", "get", copied).Want(t, exit.Empty)
}

func TestNoRecordIsDroppedSilently(t *testing.T) {
	t.Parallel()
	url, _ := clitest.StartBroker(t)
	c := clitest.Shell{URL: url}
	load := func(queue, text string, more ...string) clitest.Result {
		return c.Run(t, text, append([]string{"publish", queue, "--input", "json"}, more...)...)
	}
	holds := func(queue, bodies string) { c.Run(t, "", "get", queue, "-n", "100").WantOut(t, bodies) }

	c.Run(t, "", "queue", "declare", "unique", "--deduplicate", "--cache-size", "10").Want(t, exit.OK)
	repeats := `"properties":{"headers":{"x-deduplication-header":"k","x-producer":"p","x-producer-sequence":1,"x-delay":-60000}},`
	load("unique", recordsOf(repeats, "a", "b")).Want(t, exit.OK)
	load("unique", recordsOf(repeats, "c")).Want(t, exit.OK)
	holds("unique", "a\nb\nc\n")

	c.Run(t, "", "queue", "declare", "short", "--max-length", "2").Want(t, exit.OK)
	four := recordsOf("", "a", "b", "c", "d")
	load("short", four).Want(t, exit.Undelivered, "line 3: ", "its queue is full", "2 messages published", "--skip 2")
	holds("short", "a\nb\n")
	load("short", four, "--skip", "2").Want(t, exit.OK)
	holds("short", "c\nd\n")

	q := c.Queue(t)
	bad := recordsOf("", "a") + recordsOf(`"properties":{"priority":"high"},`, "b") + recordsOf("", "c")
	load(q, bad).Want(t, exit.Usage, "line 2: .properties.priority: want a whole number", "1 message published", "--skip 1")
	load(q, bad, "--skip", "2").Want(t, exit.OK)
	holds(q, "a\nc\n")

	load(q, recordsOf(`"properties":{"user_id":"ann"},`, "a")).Want(t, exit.Refused, "line 1: ", "impersonator", "0 messages published")
	load("missing", four).Want(t, exit.Undelivered, "line 1: ", "--declare")
	load(q, recordsOf(`"properties":{"expiration":"0"},`, "a")).Want(t, exit.OK, `1 message had the expiration "0"`)
}

func TestRecordsAreReadAsPeopleSaveThem(t *testing.T) {
	t.Parallel()
	c := clitest.Shell{URL: amqpBroker(t)}
	q := c.Queue(t)
	clean := recordsOf(fmt.Sprintf(`"routing_key":%q,`, q), "é", "b")
	windows := strings.ReplaceAll(clean, "\n", "\r\n")
	utf16, err := unicode.UTF16(unicode.LittleEndian, unicode.UseBOM).NewEncoder().String(windows)
	must(t, err)
	for _, text := range []string{"\ufeff" + windows, utf16, strings.TrimSpace(clean), "[\n" + strings.Replace(clean, "\n", ",\n", 1) + "]\n"} {
		c.Run(t, text, "publish", q, "--input", "json").Want(t, exit.OK)
		c.Run(t, "", "get", q, "-n", "9").WantOut(t, "é\nb\n")
	}
	c.Run(t, "", "publish", q, "a").Want(t, exit.OK)
	c.Run(t, c.Run(t, "", "get", q, "--json").Stdout, "publish", q, "--json").Want(t, exit.OK, "add --input json")
}

func TestPublishRefusesFlagsThatItWouldIgnore(t *testing.T) {
	t.Parallel()
	c := clitest.Shell{URL: amqpBroker(t)}
	for args, want := range map[string]string{
		"q body --input json":                   "takes no body",
		"q --input json --priority 3":           "--priority",
		"q --input json --size 1":               "--size",
		"q --input json --skip first":           "--skip",
		"--input json --declare":                "--declare needs",
		"q a --skip 1":                          "--skip needs --input json",
		"q a --input csv":                       "--input",
		"q a --delay 1s --header x-delay:=5":    "set the same thing",
		"q a --header x-producer=p":             "sets this header itself",
		"q a --header n:=300:int8":              "from -128 to 127",
		"--exchange amq.direct --declare hello": "--declare declares a queue",
	} {
		c.Run(t, "", strings.Fields("publish "+args)...).Want(t, exit.Usage, want)
	}
}

func TestTheHintSkipsExactlyWhatWasPublished(t *testing.T) {
	skipped, err := parseSkip("2,7-8")
	must(t, err)
	l := ledger{published: skipped}
	for _, n := range []int64{3, 5, 9, 10} {
		l.published.add(span{n, n})
	}
	l.fail(place{number: 4, line: 40}, client.ErrNacked)
	if f := exit.Classify(l.outcome(4, nil)); !strings.HasSuffix(f.Hint, "--skip 3,5,7-10") || !strings.HasPrefix(f.Error(), "line 40: ") {
		t.Errorf("got %q with the hint %q, want line 40 and --skip 3,5,7-10", f, f.Hint)
	}
}
