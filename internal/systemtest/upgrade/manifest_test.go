package upgrade

import (
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"maps"
	"os"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/rabbitmq/amqp091-go"
)

// manifest says what clients know to be in a data set.
type manifest struct {
	Brokers []string  `json:"brokers"`
	Ended   time.Time `json:"ended"` // when the last broker did
	Users   []user    `json:"users"`
	// Exchanges, and queues with their arguments, can be declared again as they are.
	Exchanges []exchange `json:"exchanges"`
	// Queues are as they are at Ended + soon.
	Queues []queueState `json:"queues"`
	// Later are the queues that are different at Ended + later.
	Later     []queueState `json:"later"`
	Routes    []route      `json:"routes"`
	Producers []producer   `json:"producers"`
	// Gone are the queues that went with their broker, or were deleted.
	Gone []string `json:"gone"`

	// The data sets of release 0.1.0 have none of the following.
	Settings []setting `json:"settings"`
	// FullVhosts have as many queues as their limit allows.
	FullVhosts []string `json:"full_vhosts"`
	// SessionKey is a hash of the key that signs sessions.
	SessionKey string `json:"session_key"`
	// Definitions is the text of the file that the brokers load at each start.
	Definitions string `json:"definitions"`
}

// user returns the user of that name, or nil.
func (m *manifest) user(name string) *user {
	if i := slices.IndexFunc(m.Users, func(u user) bool { return u.Name == name }); i >= 0 {
		return &m.Users[i]
	}
	return nil
}

const (
	// soon is when all short times to live are over, and no long one is.
	soon = time.Minute
	// later is when every time to live is over, and every producer forgotten.
	later = 60 * 24 * time.Hour
)

type user struct {
	Name        string                `json:"name"`
	Password    string                `json:"password"`
	Tags        []string              `json:"tags"`
	Permissions map[string]permission `json:"permissions"` // by vhost
}

type permission struct {
	Configure string `json:"configure"`
	Write     string `json:"write"`
	Read      string `json:"read"`
}

type exchange struct {
	Vhost     string    `json:"vhost"`
	Name      string    `json:"name"`
	Kind      string    `json:"kind"`
	Internal  bool      `json:"internal"`
	Arguments arguments `json:"arguments"`
}

type queueState struct {
	Vhost     string    `json:"vhost"`
	Name      string    `json:"name"`
	Arguments arguments `json:"arguments"`
	Messages  []message `json:"messages"`
	// PolicyLength is the max-length that a policy sets, 0 for none.
	PolicyLength int `json:"policy_length,omitempty"`
}

func (q *queueState) isQuorum() bool { return q.Arguments["x-queue-type"] == "quorum" }

// route says which queues of a vhost get what is published so, and no others do.
type route struct {
	Vhost    string            `json:"vhost"`
	Exchange string            `json:"exchange"`
	Key      string            `json:"key"`
	Headers  map[string]string `json:"headers,omitempty"`
	To       []string          `json:"to"`
}

// producer is an idempotent producer of a queue: a publish with one of the sequences
// in Had is confirmed and dropped, in New enqueued, and in TooOld nacked.
type producer struct {
	User   string  `json:"user,omitempty"` // guest if empty
	Vhost  string  `json:"vhost"`
	Queue  string  `json:"queue"`
	Name   string  `json:"name"`
	Had    []int64 `json:"had"`
	New    []int64 `json:"new"`
	TooOld []int64 `json:"too_old,omitempty"`
}

// message is a message in words, so that a difference can be read.
type message struct {
	Exchange   string            `json:"exchange,omitempty"`
	Key        string            `json:"key"`
	Body       string            `json:"body"`
	Properties map[string]string `json:"properties,omitempty"`
	// Redelivered is yes, no, or perhaps: after a kill, for those behind the ones that
	// a consumer had.
	Redelivered string `json:"redelivered"`
	// Returns is how often it was given back to a quorum queue.
	Returns int64 `json:"returns,omitempty"`
}

// arguments are those of a declaration: texts, truths and integers.
type arguments map[string]any

func (a arguments) table() amqp091.Table {
	table := amqp091.Table{}
	for name, value := range a {
		switch n := value.(type) {
		case int:
			value = int64(n)
		case float64: // as JSON has them
			value = int64(n)
		}
		table[name] = value
	}
	return table
}

// described puts a message into words.
func described(exchange, key string, p amqp091.Publishing) message {
	m := message{Exchange: exchange, Key: key, Body: bodyInWords(p.Body), Redelivered: "no"}
	m.Properties = make(map[string]string)
	for name, value := range map[string]string{
		"content-type": p.ContentType, "content-encoding": p.ContentEncoding, "correlation-id": p.CorrelationId,
		"reply-to": p.ReplyTo, "expiration": p.Expiration, "message-id": p.MessageId, "type": p.Type,
		"user-id": p.UserId, "app-id": p.AppId,
	} {
		if value != "" {
			m.Properties[name] = value
		}
	}
	if p.DeliveryMode != 0 {
		m.Properties["delivery-mode"] = strconv.Itoa(int(p.DeliveryMode))
	}
	if p.Priority != 0 {
		m.Properties["priority"] = strconv.Itoa(int(p.Priority))
	}
	if !p.Timestamp.IsZero() {
		m.Properties["timestamp"] = inWords(p.Timestamp)
	}
	for name, value := range p.Headers {
		switch name {
		case "x-delivery-count":
			m.Returns, _ = value.(int64)
		case "x-death":
			m.Properties["header "+name] = inWords(withoutTimes(value))
		default:
			m.Properties["header "+name] = inWords(value)
		}
	}
	return m
}

// delivered is described for a message that a broker has given out.
func delivered(d amqp091.Delivery) message {
	m := described(d.Exchange, d.RoutingKey, amqp091.Publishing{
		Headers: d.Headers, ContentType: d.ContentType, ContentEncoding: d.ContentEncoding, DeliveryMode: d.DeliveryMode,
		Priority: d.Priority, CorrelationId: d.CorrelationId, ReplyTo: d.ReplyTo, Expiration: d.Expiration,
		MessageId: d.MessageId, Timestamp: d.Timestamp, Type: d.Type, UserId: d.UserId, AppId: d.AppId, Body: d.Body,
	})
	if d.Redelivered {
		m.Redelivered = "yes"
	}
	return m
}

func bodyInWords(body []byte) string {
	if len(body) > 100 || !utf8.Valid(body) {
		return fmt.Sprintf("%d bytes with SHA-256 %x", len(body), sha256.Sum256(body))
	}
	return string(body)
}

// withoutTimes has a word for the time of each death: only the broker knows it.
func withoutTimes(deaths any) any {
	list, _ := deaths.([]any)
	var without []any
	for _, one := range list {
		death, ok := one.(amqp091.Table)
		if _, timed := death["time"].(time.Time); ok && timed {
			death = maps.Clone(death)
			death["time"] = "the time of it"
			one = death
		}
		without = append(without, one)
	}
	return without
}

// inWords tells a header's value with its type on the wire.
func inWords(value any) string {
	switch v := value.(type) {
	case nil:
		return "void"
	case string:
		return strconv.Quote(v)
	case []byte:
		return fmt.Sprintf("bytes %x", v)
	case time.Time:
		return "time " + v.UTC().Format(time.DateTime)
	case amqp091.Decimal:
		return fmt.Sprintf("decimal %d/10^%d", v.Value, v.Scale)
	case amqp091.Table:
		var fields []string
		for _, name := range slices.Sorted(maps.Keys(v)) {
			fields = append(fields, name+": "+inWords(v[name]))
		}
		return "{" + strings.Join(fields, ", ") + "}"
	case []any:
		var items []string
		for _, item := range v {
			items = append(items, inWords(item))
		}
		return "[" + strings.Join(items, ", ") + "]"
	}
	return fmt.Sprintf("%T %v", value, value)
}

func readManifest(path string) (*manifest, error) {
	text, err := os.ReadFile(path)
	if err != nil {
		return nil, err
	}
	m := new(manifest)
	return m, json.Unmarshal(text, m)
}

func (m *manifest) write(path string) error {
	text, err := json.MarshalIndent(m, "", " ")
	if err != nil {
		return err
	}
	return os.WriteFile(path, append(text, '\n'), 0o644)
}
