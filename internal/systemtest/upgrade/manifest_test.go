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

	amqp091 "github.com/rabbitmq/amqp091-go"

	"github.com/mirrormq/mirrormq/internal/model/apitypes"
)

// manifest describes the expected content of a data set.
type manifest struct {
	Brokers []string  `json:"brokers"`
	Ended   time.Time `json:"ended"` // when the last broker exited
	Users   []user    `json:"users"`
	// Redeclaring these exchanges must succeed. The same holds for the queues below, with their arguments.
	Exchanges []exchange `json:"exchanges"`
	// Queues is the state of the queues one minute after the last broker exited.
	Queues []queueState `json:"queues"`
	// Later lists the queues whose state is different 60 days after the last broker exited.
	Later     []queueState `json:"later"`
	Routes    []route      `json:"routes"`
	Producers []producer   `json:"producers"`
	// Gone lists the queues that were deleted or did not outlive their broker.
	Gone []string `json:"gone"`

	// The data sets of MirrorMQ 0.1.0 have none of the following fields.
	Settings []setting `json:"settings"`
	// FullVhosts lists the vhosts that have as many queues as their limit allows.
	FullVhosts []string `json:"full_vhosts"`
	// SessionKey is a hash of the key that signs sessions.
	SessionKey string `json:"session_key"`
	// Definitions is the text of the file that the brokers load at each start.
	Definitions string `json:"definitions"`
	// StoppedLinks is the number of shovels and federation links that have no owner.
	StoppedLinks int `json:"stopped_links"`

	// The data sets before MirrorMQ 0.3.0 have none of the following fields.
	Remote       remote `json:"remote"`
	RunningLinks int    `json:"running_links"`
	// Migration is in progress, and brings messages along the route Migrated.
	Migration *migration `json:"migration"`
	Migrated  route      `json:"migrated,omitzero"`
	// Histories lists the messages that a new queue gets from the exchange of the same name.
	Histories []queueState `json:"histories"`
	// Backup is set if the archive holds a backup instead of the brokers' data directories.
	Backup bool `json:"backup,omitempty"`

	// The data sets before MirrorMQ 0.4.0 have none of the following fields.
	Streams      []*stream     `json:"streams"`
	SuperStreams []superStream `json:"super_streams"`
	Devices      devices       `json:"devices"`
	Sectioned    []sectioned   `json:"sectioned"`
	// Moving lists the queues in the vhost / whose messages are still in their former group.
	Moving []string `json:"moving"`

	// The data sets before MirrorMQ 0.5.0 have none of the following fields. All queues are in the vhost /.
	Gapped  []gapped         `json:"gapped"`
	Events  []apitypes.Event `json:"events"`
	Traces  []trace          `json:"traces"`
	Origins []origin         `json:"origins"`
	// Kept lists the queues that keep a dead letter.
	Kept []string `json:"kept"`
	// Checksummed lists the queues that have one message of a link, with its checksum.
	Checksummed []string `json:"checksummed"`
	// Positioned lists the streams whose only message a shovel has copied to the queue NAME.copy.
	Positioned []string `json:"positioned"`
	// Configured is set if the brokers have zones, and the last one has a static shovel.
	Configured bool `json:"configured,omitempty"`

	// The data sets before MirrorMQ 0.6.0 have none of the following fields.
	Stored []storedQueue `json:"stored"`
	// Shadowed is set if the shadows of the brokers' small files count.
	Shadowed bool `json:"shadowed,omitempty"`
	// Sites is set if the archive also has a standby's directory.
	Sites *sites `json:"sites,omitempty"`

	// The data sets before MirrorMQ 0.7.0 have none of the following fields.
	// Shuttled lists the queues in the vhost / that moved back and forth until the broker exited.
	Shuttled []string `json:"shuttled,omitempty"`
}

// user returns the user of that name, or nil.
func (m *manifest) user(name string) *user {
	if i := slices.IndexFunc(m.Users, func(u user) bool { return u.Name == name }); i >= 0 {
		return &m.Users[i]
	}
	return nil
}

const (
	// At the time manifest.Ended + soon, all short TTLs and delays have ended, and no long ones have.
	soon = time.Minute
	// At the time manifest.Ended + later, all TTLs have expired and all producers are forgotten.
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
	// Delayed is the number of further messages that are not due yet.
	Delayed int `json:"delayed,omitempty"`
}

func (q *queueState) retries() bool { return q.Arguments["x-delayed-retry-type"] != nil }

func (q *queueState) isQuorum() bool { return q.Arguments["x-queue-type"] == "quorum" }

// route describes a publish, and exactly the queues that must receive it.
type route struct {
	Vhost    string            `json:"vhost"`
	Exchange string            `json:"exchange"`
	Key      string            `json:"key"`
	Headers  map[string]string `json:"headers,omitempty"`
	To       []string          `json:"to"`
}

// producer is an idempotent producer of a queue. Its three lists hold sequence numbers. The broker must
// confirm but drop publishes with the numbers in producer.Had. It must enqueue those in producer.New,
// and nack those in producer.TooOld.
type producer struct {
	User  string `json:"user,omitempty"` // guest if empty
	Vhost string `json:"vhost"`
	// Exchange routes the queue's name to the queue.
	Exchange string  `json:"exchange,omitempty"`
	Queue    string  `json:"queue"`
	Name     string  `json:"name"`
	Had      []int64 `json:"had"`
	New      []int64 `json:"new"`
	TooOld   []int64 `json:"too_old,omitempty"`
}

// message is a message in text form, so that differences are readable.
type message struct {
	Exchange   string            `json:"exchange,omitempty"`
	Key        string            `json:"key"`
	Body       string            `json:"body"`
	Properties map[string]string `json:"properties,omitempty"`
	// Redelivered is "yes", "no" or "perhaps". After a broker is killed, it is "perhaps" for the
	// messages that were queued behind a consumer's unacked messages.
	Redelivered string `json:"redelivered"`
	// Returns is how often the message was requeued in a quorum queue.
	Returns int64 `json:"returns,omitempty"`
	// Acquired is the header x-acquired-count, which also counts the nacks that Returns leaves out.
	Acquired int64 `json:"acquired,omitempty"`
}

// withoutProducer returns the message without the headers of an idempotent producer. Releases up to 0.7.0 delivered
// them, and later ones must not, even from old data. The bodies of such messages name the producer and the sequence
// too, so a comparison still finds a duplicate that reader.retry has added.
func (m message) withoutProducer() message {
	m.Properties = maps.Clone(m.Properties)
	delete(m.Properties, "header x-producer")
	delete(m.Properties, "header x-producer-sequence")
	return m
}

// arguments holds a declaration's arguments: strings, booleans and integers.
type arguments map[string]any

func (a arguments) table() amqp091.Table {
	table := amqp091.Table{}
	for name, value := range a {
		switch n := value.(type) {
		case int:
			value = int64(n)
		case float64: // JSON decodes integers as float64
			value = int64(n)
		}
		table[name] = value
	}
	return table
}

// described converts a published message to text form.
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
		case "x-acquired-count":
			m.Acquired, _ = value.(int64)
		case "x-received-from": // A federation link adds it, with an id that only the remote broker knows.
		case "x-death":
			m.Properties["header "+name] = inWords(withoutTimes(value))
		default:
			m.Properties["header "+name] = inWords(value)
		}
	}
	return m
}

// delivered converts a delivery to text form.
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

// withoutTimes replaces the times in x-death with a placeholder, since only the broker knows them.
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

// inWords formats a header's value with its type on the wire.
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
