package upgrade

import (
	"cmp"
	"context"
	"encoding/base64"
	"fmt"
	"math/rand/v2"
	"net"
	"net/url"
	"os"
	"path/filepath"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"github.com/mirrormq/mirrormq/broker"
	"github.com/mirrormq/mirrormq/internal/host/launch"
	"github.com/mirrormq/mirrormq/internal/testsupport/wait"
)

// remote is the broker from which a data set's shovels, federation links and migration take messages.
// The data set stores its addresses, and dials them when it is opened. So the remote broker listens
// there first, and stops last: the links can never reach a stranger.
type remote struct {
	AMQP string `json:"amqp"`
	HTTP string `json:"http"`
	// Routes begin at the remote broker, and end in queues of the data set.
	Routes []route `json:"routes"`
}

// remoteName is the remote broker's name, and its directory in an archive.
const remoteName = "remote"

// migration holds the fields of GET /api/migration that a restart must not change.
type migration struct {
	Vhosts  []string  `json:"vhosts"`
	Owner   string    `json:"owner"`
	Started time.Time `json:"started"`
	Drain   bool      `json:"drain_requested"`
	Queues  []struct {
		Name  string `json:"name"`
		Moved int    `json:"moved"`
	} `json:"queues"`
}

func isFree(address string) error {
	l, err := net.Listen("tcp", address)
	if err != nil {
		return err
	}
	return l.Close()
}

// startRemote starts the remote broker with the released binary. Its ports lie above those of package
// freeport and below the ephemeral range, so that a reader rarely has to wait for them.
func (w *writer) startRemote() {
	config := launch.Config{Dir: w.t.TempDir(), Args: []string{"--name", remoteName, "--groups", "1"}}
	if w.remote != nil {
		config = w.remote.Config
	}
	wait.Until(w.t, "the remote broker", func() (err error) {
		if w.remote == nil {
			config.AMQPPort = 32_000 + 2*rand.IntN(380)
			config.HTTPPort = config.AMQPPort + 1
		}
		at := &w.manifest.Remote
		at.AMQP, at.HTTP = fmt.Sprint("127.0.0.1:", config.AMQPPort), fmt.Sprint("127.0.0.1:", config.HTTPPort)
		return cmp.Or(isFree(at.AMQP), isFree(at.HTTP))
	})
	w.remote = w.launch(config)
}

// serveRemote starts a data set's remote broker, if it has one. It waits while another test has the
// same ports.
func serveRemote(t *testing.T, dir string, m *manifest) {
	if m.Remote.AMQP == "" {
		return
	}
	var b *broker.Broker
	wait.Within(t, 5*time.Minute, "the recorded ports of the remote broker", func() (err error) {
		if err = cmp.Or(isFree(m.Remote.AMQP), isFree(m.Remote.HTTP)); err == nil {
			c := configOf(dir, remoteName, m.Ended.Add(soon))
			c.AMQP, c.HTTP = m.Remote.AMQP, m.Remote.HTTP
			b, err = broker.Start(t.Context(), c)
		}
		return err
	})
	t.Cleanup(func() { must(t, b.Stop(context.Background())) })
}

// remoteQueue declares a queue at the remote broker.
func (w *writer) remoteQueue(vhost, name string) {
	_, err := connect(w.t, w.manifest.Remote.AMQP, vhost).QueueDeclare(name, true, false, false, false, nil)
	must(w.t, err)
}

// bring publishes at the remote broker, and waits until a link has brought the message to q.
func (w *writer) bring(exchange string, q *queue) route {
	r := route{Vhost: q.vhost, Exchange: exchange, Key: q.name, To: []string{q.name}}
	r.bring(w.t, w.manifest.Remote, w.channel(q.vhost), len(q.messages))
	q.put(&stored{Publishing: r.probe(), exchange: r.Exchange, key: r.Key}, time.Now())
	return r
}

// bring publishes at the remote broker, and waits until the route's queue has one message more than
// before. It also waits for the link's ack, because a stop before the ack may duplicate the message.
func (r route) bring(t *testing.T, from remote, here *amqp091.Channel, before int) {
	t.Helper()
	there := connect(t, from.AMQP, r.Vhost)
	must(t, there.Confirm(false))
	publish(t, there, r.Exchange, r.Key, r.probe())
	must(t, there.Close())
	awaitReady(t, here, r.To[0], before+1)
	wait.For(t, "the link's ack", func() bool {
		var queues []struct{ Messages int }
		call(t, "GET", from.HTTP, "/api/queues", nil, &queues)
		return every(queues, func(q struct{ Messages int }) bool { return q.Messages == 0 })
	})
}

// links starts a shovel and a federation link, and passes a message through each.
func (w *writer) links(life string) {
	uri := "amqp://guest:guest@" + w.manifest.Remote.AMQP
	shovelled, federated := w.declare("/", life+".shovelled", arguments{}, nil), w.declare("/", life+".federated", arguments{}, nil)
	w.remoteQueue("/", shovelled.name)
	w.set("/api/parameters/shovel/%2F/"+life, object{"value": object{
		"src-uri": uri, "src-queue": shovelled.name, "dest-uri": "amqp://", "dest-queue": shovelled.name,
	}})
	w.declareExchange(federated.name, "fanout", arguments{}, federated)
	w.set("/api/parameters/federation-upstream/%2F/"+life, object{"value": object{"uri": uri, "reconnect-delay": 1}})
	w.set("/api/policies/%2F/"+federated.name, object{
		"pattern": "^" + federated.name + "$", "apply-to": "exchanges", "definition": object{"federation-upstream": life},
	})
	w.manifest.RunningLinks += 2
	awaitLinks(w.t, w.http(w.running[0]), w.manifest.RunningLinks, 0)
	w.manifest.Remote.Routes = append(w.manifest.Remote.Routes, w.bring("", shovelled), w.bring(federated.name, federated))
}

// migrate starts the migration of a vhost, and leaves it in the middle of its drain. A cluster has
// only one migration, so migrate first cancels that of an earlier run.
func (w *writer) migrate(life string) {
	api, from, vhost := w.http(w.running[0]), w.manifest.Remote, life+"-migrated"
	if w.manifest.Migration != nil {
		call(w.t, "DELETE", api, "/api/migration", nil, nil)
	}
	all := permission{".*", ".*", ".*"}
	for _, address := range []string{from.HTTP, api} {
		call(w.t, "PUT", address, "/api/vhosts/"+vhost, object{}, nil)
		call(w.t, "PUT", address, "/api/permissions/"+vhost+"/guest", all, nil)
	}
	w.manifest.user("guest").Permissions[vhost] = all
	q := w.declare(vhost, life+".migrated", arguments{}, nil)
	w.remoteQueue(vhost, q.name)
	for _, request := range [][2]string{{"PUT", ""}, {"POST", "/drain"}} {
		wait.Until(w.t, "the migration", func() error { // A request is refused until the previous one is done.
			return ask(w.t.Context(), request[0], api, "/api/migration"+request[1], object{
				"uris": []string{"amqp://guest:guest@" + from.AMQP}, "api": "http://guest:guest@" + from.HTTP,
				"vhosts": []string{vhost}, "quiet_ms": 600_000,
			}, nil)
		})
	}
	w.manifest.Migrated, w.manifest.Migration = w.bring("", q), new(migration)
	// The status shows a count up to a second before the count is stored, so only the logs can tell.
	count := fmt.Sprintf(`%q,"moved":1`, base64.StdEncoding.EncodeToString([]byte(q.name)))
	w.awaitInLogs("the migration's count", regexp.QuoteMeta(count))
	call(w.t, "GET", api, "/api/migration", nil, w.manifest.Migration)
}

// awaitInLogs waits until the log of each running broker matches a regular expression.
func (w *writer) awaitInLogs(what, pattern string) {
	wanted := regexp.MustCompile(pattern)
	for _, i := range w.running {
		wait.For(w.t, what+" in the log", func() bool {
			segments, err := filepath.Glob(filepath.Join(w.brokers.Brokers[i].Config.DataDir(), "log", "wal", "0*"))
			return err == nil && slices.ContainsFunc(segments, func(path string) bool {
				segment, _ := os.ReadFile(path) // The broker may have deleted it.
				return wanted.Match(segment)
			})
		})
	}
}

type link struct{ Vhost, Kind, Name, Upstream, State, Reason string }

// awaitLinks waits until the given numbers of shovels and federation links run, and wait for an owner.
// It returns the latter.
func awaitLinks(t *testing.T, api string, running, stopped int) (waiting []link) {
	t.Helper()
	wait.Until(t, "the links", func() error {
		var links []link
		call(t, "GET", api, "/api/links", nil, &links)
		links = slices.DeleteFunc(links, func(l link) bool { return l.Kind == "migration" })
		waiting = slices.DeleteFunc(slices.Clone(links), func(l link) bool { return l.State == "running" })
		ownerless := every(waiting, func(l link) bool { return l.State == "stopped" && strings.Contains(l.Reason, "no owner") })
		if !ownerless || len(waiting) != stopped || len(links) != running+stopped {
			return fmt.Errorf("the links are %+v, want %d that run and %d without an owner", links, running, stopped)
		}
		return nil
	})
	return waiting
}

// adoptLinks starts the links of a restored backup, which must have waited for an owner.
func (r *reader) adoptLinks() {
	r.t.Helper()
	for _, l := range awaitLinks(r.t, r.http[0], 0, r.manifest.RunningLinks) {
		path := fmt.Sprintf("/api/links/%s/%s/%s/restart?upstream=%s", url.PathEscape(l.Vhost), l.Kind, l.Name, l.Upstream)
		call(r.t, "POST", r.http[0], path, nil, nil)
	}
	r.replaceFormerCluster()
}

// replaceFormerCluster takes the step that a restored federation link asks for, and undoes it once the links run.
func (r *reader) replaceFormerCluster() {
	r.t.Helper()
	const path = "/api/global-parameters/federation-replaces"
	step, isTaken := regexp.MustCompile(`federation-replaces '"([0-9a-f]{16})"'`), false
	wait.Until(r.t, "the federation links", func() error {
		var links []link
		call(r.t, "GET", r.http[0], "/api/links", nil, &links)
		for _, l := range links {
			if id := step.FindStringSubmatch(l.Reason); id != nil {
				call(r.t, "PUT", r.http[0], path, object{"value": id[1]}, nil)
				isTaken = true
			}
			if l.Kind == "exchange" && l.State != "running" {
				return fmt.Errorf("a link is %+v, want it to run", l)
			}
		}
		return nil
	})
	if isTaken {
		call(r.t, "DELETE", r.http[0], path, nil, nil)
	}
}

// useLinks checks that the links and the migration continue, and passes a message through each.
func (r *reader) useLinks() {
	r.t.Helper()
	awaitLinks(r.t, r.http[0], r.manifest.RunningLinks, r.manifest.StoppedLinks)
	r.usePositions()
	if r.manifest.Configured {
		useStaticShovel(r.t, r.cluster)
	}
	routes := r.manifest.Remote.Routes
	if want := r.manifest.Migration; want != nil {
		routes = append(slices.Clone(routes), r.manifest.Migrated)
		wait.Until(r.t, "the stored migration", func() error {
			got := new(migration)
			call(r.t, "GET", r.http[0], "/api/migration", nil, got)
			if !reflect.DeepEqual(got, want) {
				return fmt.Errorf("the migration is %+v, want %+v", got, want)
			}
			return nil
		})
	}
	for _, one := range routes {
		q := r.queue(one.Vhost, one.To[0])
		one.bring(r.t, r.manifest.Remote, r.channel(0, q.Vhost), len(q.Messages))
		q.Messages = append(q.Messages, described(one.Exchange, one.Key, one.probe()))
		r.read(0, q)
	}
}
