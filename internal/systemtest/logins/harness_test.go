package logins

import (
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/host/launch"
	"github.com/mirrormq/mirrormq/internal/systemtest"
	"github.com/mirrormq/mirrormq/internal/systemtest/peer"
	"github.com/mirrormq/mirrormq/internal/testsupport"
	"github.com/mirrormq/mirrormq/internal/testsupport/wait"
)

var must = testsupport.Must

func freePort(t *testing.T) int {
	port, err := launch.FreePort()
	must(t, err)
	return port
}

// slapd is an LDAP server. Each person's password is "secret". Alice is in the group "staff", which is
// in the group "everyone", and in "admins". Bob is in no group. The user "reader" may also write.
// Another server holds ou=far. Carol is in more groups below ou=many than one search returns, except to "reader".
type slapd struct {
	*launch.Process
	dir  string
	port int
}

func startSlapd(t *testing.T) *slapd {
	systemtest.InstallDebian(t, []string{"slapd"})
	s := &slapd{dir: t.TempDir(), port: freePort(t)}
	config := "include /etc/ldap/schema/core.schema\ninclude /etc/ldap/schema/cosine.schema\ninclude /etc/ldap/schema/inetorgperson.schema\n" +
		"modulepath /usr/lib/ldap\nmoduleload back_mdb\nallow bind_anon_dn\n" + // As Active Directory does, it lets an empty password bind.
		"sizelimit 3\ndatabase mdb\nsuffix dc=x\nrootdn cn=reader,dc=x\ndirectory " + s.dir + "\n"
	entries := "dn: dc=x\nobjectClass: domain\ndc: x\n"
	for _, name := range []string{"alice", "bob", "carol", "reader"} {
		entries += fmt.Sprintf("\ndn: cn=%s,dc=x\nobjectClass: inetOrgPerson\ncn: %[1]s\nsn: %[1]s\nmail: %[1]s@x\ndescription: %[1]s-queue\nuserPassword: secret\n", name)
	}
	for group, member := range map[string]string{"staff": "alice", "admins": "alice", "everyone": "staff"} {
		entries += fmt.Sprintf("\ndn: cn=%s,dc=x\nobjectClass: groupOfNames\ncn: %[1]s\nmember: cn=%s,dc=x\n", group, member)
	}
	entries += "\ndn: ou=far,dc=x\nobjectClass: referral\nobjectClass: extensibleObject\nou: far\n"
	entries += fmt.Sprintf("ref: ldap://127.0.0.1:%d/ou=far,dc=y\n", s.port)
	entries += "\ndn: ou=many,dc=x\nobjectClass: organizationalUnit\nou: many\n"
	for i := range 5 {
		entries += fmt.Sprintf("\ndn: cn=%d,ou=many,dc=x\nobjectClass: groupOfNames\ncn: %[1]d\nmember: cn=carol,dc=x\n", i)
	}
	must(t, os.WriteFile(s.dir+"/slapd.conf", []byte(config), 0o600))
	load := exec.CommandContext(t.Context(), "/usr/sbin/slapadd", "-f", s.dir+"/slapd.conf")
	load.Stdin = strings.NewReader(entries)
	if output, err := load.CombinedOutput(); err != nil {
		t.Fatalf("slapadd: %v\n%s", err, output)
	}
	s.start(t)
	t.Cleanup(func() { s.Kill() })
	return s
}

func (s *slapd) start(t *testing.T) {
	address := fmt.Sprintf("127.0.0.1:%d", s.port)
	var err error
	s.Process, err = launch.Run(exec.Command("/usr/sbin/slapd", "-d", "0", "-f", s.dir+"/slapd.conf", "-h", "ldap://"+address), s.dir+"/output")
	must(t, err)
	wait.Until(t, "slapd to listen", func() error {
		conn, err := net.Dial("tcp", address)
		if err == nil {
			conn.Close()
		}
		return err
	})
}

// settings returns the lines for this server, behind one that is down.
func (s *slapd) settings() string {
	return fmt.Sprintf("auth_ldap.servers.1 = 127.0.0.2\nauth_ldap.servers.2 = 127.0.0.1\nauth_ldap.port = %d\n", s.port)
}

func lines(settings map[string]string) (text string) {
	for key, value := range base.InKeyOrder(settings) {
		text += key + " = " + value + "\n"
	}
	return text
}

// start starts a broker with a rabbitmq.conf.
func start(t *testing.T, program launch.Program, settings string, changes ...func(*launch.Config)) *launch.Broker {
	c := launch.Config{Dir: t.TempDir(), HTTP: true, Settings: settings, Plugins: []string{
		"rabbitmq_auth_backend_ldap", "rabbitmq_auth_backend_http", "rabbitmq_auth_backend_oauth2", "rabbitmq_auth_mechanism_ssl",
	}}
	if _, ours := program.(launch.MirrorMQ); ours {
		must(t, os.WriteFile(filepath.Join(c.Dir, "rabbitmq.conf"), []byte(settings), 0o600))
		c.Args = []string{"--rabbitmq-config", c.Dir}
	}
	for _, change := range changes {
		change(&c)
	}
	return systemtest.Start(t, program, c)
}

func mirrorMQ(t *testing.T) launch.Program { return launch.MirrorMQ{Binary: systemtest.Binary(t)} }

// onBoth runs a test with our broker, and with RabbitMQ 4.
func onBoth(t *testing.T, test func(t *testing.T, program launch.Program, ours bool)) {
	t.Run("mirrormq", func(t *testing.T) { test(t, mirrorMQ(t), true) })
	t.Run("rabbitmq", func(t *testing.T) {
		rabbit := peer.RabbitMQ(t)
		if peer.Major() != "4" {
			testsupport.Impossible(t, "the test holds the answers of RabbitMQ 4")
		}
		test(t, rabbit, false)
	})
}

// withAdvanced gives a broker an advanced.config.
func withAdvanced(t *testing.T, text string) func(*launch.Config) {
	return func(c *launch.Config) {
		must(t, os.WriteFile(filepath.Join(c.Dir, "advanced.config"), []byte(text), 0o600))
	}
}

func dial(b *launch.Broker, user, password string) (*amqp091.Connection, error) {
	return amqp091.DialConfig(b.URL(), amqp091.Config{SASL: []amqp091.Authentication{&amqp091.PlainAuth{Username: user, Password: password}}})
}
