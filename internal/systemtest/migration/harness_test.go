package migration

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strings"
	"testing"
	"time"

	"github.com/mirrormq/mirrormq/internal/launch"
	"github.com/mirrormq/mirrormq/internal/systemtest"
)

// startTime limits the start of a broker. On a loaded machine, RabbitMQ needs minutes.
const startTime = 5 * time.Minute

// patience limits every other wait of a test.
const patience = 2 * time.Minute

// The logins at the old broker. The migration must bring each user with its password.
var (
	mover   = url.UserPassword("mover", "secret-of-mover")     // the administrator in --from
	watcher = url.UserPassword("watcher", "secret-of-watcher") // a monitoring user
	app     = url.UserPassword("app", "secret-of-app")         // the user of all clients
)

// guest is the administrator that both sides have from the start.
var guest = url.UserPassword("guest", "guest")

// site is the old broker or the new cluster. Only the test's goroutine may use it.
type site struct {
	t       *testing.T
	brokers []*launch.Broker
}

// needPrograms skips the test unless it has the binary, RabbitMQ and pika.
func needPrograms(t *testing.T) {
	t.Helper()
	systemtest.Suite(t)
	if err := launch.Installed(launch.RabbitMQ{}); err != nil {
		systemtest.Impossible(t, err.Error())
	}
	systemtest.InstallDebian(t, []string{"python3-pika"})
}

// startSite starts n brokers, which are killed when the test ends.
func startSite(t *testing.T, program launch.Program, n int, args ...string) *site {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), startTime)
	defer cancel()
	cluster, err := launch.StartCluster(ctx, program, launch.Config{Dir: t.TempDir(), HTTP: true, Args: args}, n)
	must(t, err)
	t.Cleanup(func() {
		cluster.Kill()
		if t.Failed() {
			t.Logf("the output of %s ends with:\n%s", program.Name(), cluster.Tail(2000))
		}
	})
	return &site{t: t, brokers: cluster.Brokers}
}

// startRabbitMQ starts the old broker, with its users.
func startRabbitMQ(t *testing.T) *site {
	t.Helper()
	// One scheduler without busy waiting saves CPU time.
	s := startSite(t, launch.RabbitMQ{}, 1, strings.Fields("+S 1:1 +SDcpu 1:1 +sbwt none +sbwtdcpu none +sbwtdio none")...)
	t.Log("the old broker is", launch.Version(t.Context(), launch.RabbitMQ{}))
	for user, tags := range map[*url.Userinfo]string{mover: "administrator", watcher: "monitoring", app: ""} {
		password, _ := user.Password()
		s.put("users/"+user.Username(), fmt.Sprintf(`{"password":%q,"tags":%q}`, password, tags))
	}
	return s
}

// addVhost creates a vhost at the old broker, with permissions and policies.
func (s *site) addVhost(name string) {
	s.t.Helper()
	name = url.PathEscape(name)
	s.put("vhosts/"+name, "{}")
	for user, pattern := range map[*url.Userinfo]string{mover: ".*", app: ".*", watcher: "^$"} {
		s.put("permissions/"+name+"/"+user.Username(), fmt.Sprintf(`{"configure":%q,"write":%[1]q,"read":%[1]q}`, pattern))
	}
	s.put("policies/"+name+"/bounded", `{"pattern":"^backlog","apply-to":"queues","definition":{"max-length":500000,"overflow":"reject-publish"}}`)
	s.put("policies/"+name+"/fresh", `{"pattern":"^live","apply-to":"queues","definition":{"message-ttl":86400000}}`)
}

// restart starts broker i again after a kill.
func (s *site) restart(i int) {
	s.t.Helper()
	ctx, cancel := context.WithTimeout(s.t.Context(), startTime)
	defer cancel()
	b, err := launch.Start(ctx, s.brokers[i].Program, s.brokers[i].Config)
	must(s.t, err)
	s.brokers[i] = b
}

// urls returns an AMQP URL for each broker.
func (s *site) urls(user *url.Userinfo, vhost string) (urls []string) {
	for _, b := range s.brokers {
		urls = append(urls, fmt.Sprintf("amqp://%s@127.0.0.1:%d/%s", user, b.Config.AMQPPort, url.PathEscape(vhost)))
	}
	return urls
}

// running returns the first broker that has not been killed.
func (s *site) running() *launch.Broker {
	for _, b := range s.brokers {
		select {
		case <-b.Done():
		default:
			return b
		}
	}
	return s.brokers[0]
}

func (s *site) put(path, body string) {
	s.t.Helper()
	_, err := call(s.t.Context(), "PUT", s.running().HTTPURL()+"/api/"+path, body)
	must(s.t, err)
}

func (s *site) get(path string) string {
	s.t.Helper()
	answer, err := call(s.t.Context(), "GET", s.running().HTTPURL()+"/api/"+path, "")
	must(s.t, err)
	return string(answer)
}

// call sends a request as guest, and returns the body of a successful answer.
func call(ctx context.Context, method, address, body string) ([]byte, error) {
	r, err := http.NewRequestWithContext(ctx, method, address, strings.NewReader(body))
	if err != nil {
		return nil, err
	}
	r.SetBasicAuth("guest", "guest")
	r.Header.Set("Content-Type", "application/json")
	response, err := (&http.Client{Timeout: patience}).Do(r)
	if err != nil {
		return nil, err
	}
	defer response.Body.Close()
	answer, err := io.ReadAll(response.Body)
	if response.StatusCode >= http.StatusMultipleChoices {
		err = errors.Join(err, fmt.Errorf("%s %s: got %s %s, want success", method, address, response.Status, answer))
	}
	return answer, err
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// eventually repeats check until it returns nil. After a timeout the test fails with the last error.
func eventually(t *testing.T, check func() error) {
	t.Helper()
	end, every := time.Now().Add(patience), time.NewTicker(100*time.Millisecond)
	defer every.Stop()
	for err := check(); err != nil; err = check() {
		if time.Now().After(end) {
			t.Fatalf("after %v: %v", patience, err)
		}
		<-every.C
	}
}
