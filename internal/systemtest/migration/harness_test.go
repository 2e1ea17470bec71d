package migration

import (
	"fmt"
	"net/url"
	"testing"
	"time"

	"github.com/mirrormq/mirrormq/internal/host/launch"
	"github.com/mirrormq/mirrormq/internal/systemtest"
	"github.com/mirrormq/mirrormq/internal/systemtest/peer"
	"github.com/mirrormq/mirrormq/internal/testsupport"
)

// patience limits every wait of a test.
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

// needPrograms skips the test unless it runs as a suite and has pika.
func needPrograms(t *testing.T) {
	t.Helper()
	systemtest.Suite(t)
	systemtest.InstallDebian(t, []string{"python3-pika"})
}

// startSite starts n brokers, which are killed when the test ends.
func startSite(t *testing.T, program launch.Program, n int) *site {
	t.Helper()
	return startSiteWith(t, program, launch.Config{}, n)
}

func startSiteWith(t *testing.T, program launch.Program, config launch.Config, n int) *site {
	t.Helper()
	config.Dir, config.HTTP = t.TempDir(), true
	return &site{t: t, brokers: systemtest.StartCluster(t, program, config, n).Brokers}
}

// startRabbitMQ starts the old broker, with its users.
func startRabbitMQ(t *testing.T) *site {
	t.Helper()
	return startSite(t, peer.RabbitMQ(t), 1).addUsers()
}

func (s *site) addUsers() *site {
	s.t.Helper()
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
	s.brokers[i] = systemtest.Start(s.t, s.brokers[i].Program, s.brokers[i].Config)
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
	must(s.t, systemtest.API{URL: s.running().HTTPURL()}.Call(s.t.Context(), "PUT", "/api/"+path, body, nil))
}

func (s *site) get(path string) (answer string) {
	s.t.Helper()
	must(s.t, systemtest.API{URL: s.running().HTTPURL()}.Get(s.t.Context(), "/api/"+path, &answer))
	return answer
}

var must = testsupport.Must
