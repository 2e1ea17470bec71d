package command

import (
	"context"
	"crypto/tls"
	"net/http"
	"net/http/httptest"
	"os"
	"regexp"
	"strconv"
	"strings"
	"sync"
	"testing"

	"github.com/mirrormq/mirrormq/broker"
	"github.com/mirrormq/mirrormq/cli/internal/clitest"
	"github.com/mirrormq/mirrormq/cli/internal/exit"
	"github.com/mirrormq/mirrormq/internal/host/freeport"
	"github.com/mirrormq/mirrormq/internal/testsupport"
	"github.com/mirrormq/mirrormq/internal/testsupport/testcert"
)

// addressed starts a broker. It returns a function that runs a command line, in which AMQP, AMQPS,
// HTTP and HTTPS in braces stand for the broker's addresses, and {CA} for the parameter with its CA.
// Nothing listens at {DEAD}.
func addressed(t *testing.T, config broker.Config) (run func(line string, code int, texts ...string) clitest.Result) {
	t.Helper()
	authority := testcert.NewAuthority(t)
	certificate := authority.Issue("b1")
	config.Name, config.Data, config.TLSCert, config.TLSKey = "b1", t.TempDir(), certificate.CertFile, certificate.KeyFile
	config.AMQP, config.AMQPS, config.HTTP = "127.0.0.1:0", "127.0.0.1:0", "127.0.0.1:0"
	b, err := broker.Start(t.Context(), config)
	testsupport.Must(t, err)
	t.Cleanup(func() {
		if err := b.Stop(context.Background()); err != nil {
			t.Error(err)
		}
	})
	places := []string{"{AMQP}", b.AMQPAddr().String(), "{AMQPS}", b.AMQPSAddr().String(), "{HTTP}", b.HTTPAddr().String(), "{CA}", "?cacertfile=" + authority.CAFile}
	if config.HTTPS != "" {
		places = append(places, "{HTTPS}", b.HTTPSAddr().String())
	}
	dead, err := freeport.Addresses(1)
	testsupport.Must(t, err)
	places = append(places, "{DEAD}", dead[0])
	fill := strings.NewReplacer(places...).Replace
	return func(line string, code int, texts ...string) clitest.Result {
		t.Helper()
		for i := range texts {
			texts[i] = fill(texts[i])
		}
		return clitest.Run(t, "secret", strings.Fields(fill(line))...).Want(t, code, texts...)
	}
}

func TestAnyAddressOfABrokerServesEveryCommand(t *testing.T) {
	run := addressed(t, broker.Config{HTTPS: "127.0.0.1:0"})
	run("vhost add shop --url {AMQP}", exit.OK)
	run("user add u --password-stdin --tags management --url {AMQP}", exit.OK)
	run("user permit u --url {AMQP}/shop", exit.OK, `vhost "shop"`)
	for _, url := range []string{
		"u:secret@{AMQP}/shop", "u:secret@{HTTP}/shop", "u:secret@{AMQPS}/shop{CA}", "u:secret@{HTTPS}/shop{CA}",
		"amqp://u:secret@{AMQP}/shop", "http://u:secret@{HTTP}/shop", "amqps://u:secret@{AMQPS}/shop{CA}", "https://u:secret@{HTTPS}/shop{CA}",
		"{DEAD}/shop,u:secret@{HTTP}/shop",
	} {
		run("publish --declare q hello --url "+url, exit.OK)
		run("get q --url "+url, exit.OK).WantMessages(t, "hello\n")
		run("leader q --url "+url, exit.OK).WantOut(t, "b1\n")
	}
	run("queues --url {AMQP}/%2f", exit.OK, "no queues")
	run("leader q --vhost / --url {AMQP}/shop", exit.NotFound, `no queue "q" in vhost "/"`)
	testsupport.ExpectText(t, "the export of all vhosts", run("definitions export --url {AMQP}/shop", exit.OK).Stdout, `"users"`)
	run("status --url {DEAD} --api http://{HTTP}", exit.OK)
	run("status --url=", exit.Usage, "--url: the address is empty")
}

func TestAURLWithTLSNeverLeadsToAPlainPort(t *testing.T) {
	run := addressed(t, broker.Config{})
	run("status --url amqps://{AMQPS}{CA}", exit.Connect, "the broker serves it only without TLS", "--https", "--api http://")
	run("status --url {AMQP}{CA}", exit.Connect, "{AMQP} speaks AMQP without TLS")
}

func TestARedirectToPlainHTTPGetsNoPassword(t *testing.T) {
	plain := clitest.FakeAPI(t, map[string]string{"/api/vhosts": "[]"})
	authority := testcert.NewAuthority(t)
	secure := httptest.NewUnstartedServer(http.RedirectHandler(plain+"/api/vhosts", http.StatusFound))
	secure.TLS = &tls.Config{Certificates: []tls.Certificate{authority.Issue("b1").TLS}}
	secure.StartTLS()
	defer secure.Close()
	clitest.Run(t, "", "vhost", "list", "--url", secure.URL+"?cacertfile="+authority.CAFile).Want(t, exit.Refused)
}

func TestErrorsNameAWrongAddressOrAMissingRight(t *testing.T) {
	run := addressed(t, broker.Config{HTTPS: "127.0.0.1:0"})
	for _, command := range []string{"get q", "publish q x", "queues"} {
		run(command+" --url amqp://{HTTP}", exit.Connect, "mirrormq: {HTTP} speaks HTTP without TLS, but --url says amqp://\nhint: write http://{HTTP}")
		run(command+" --url http://{AMQP}", exit.Connect, "{AMQP} speaks AMQP without TLS, but --url says http://")
		run(command+" --url amqps://{AMQP}", exit.Connect, "but --url says amqps://", "sends the password without TLS")
		run(command+" --url amqp://{AMQPS}{CA}", exit.Connect, "{AMQPS} speaks AMQP with TLS", "hint: write amqps://{AMQPS}")
		run(command+" --url {AMQPS}", exit.Connect, "a certificate from an unknown CA", "{AMQPS}?cacertfile=PATH")
		run(command+" --url guest:wrong@{AMQP}", exit.Refused, `refused the login of user "guest"`, "check user and password in --url")
	}
	run("queues --api http://{HTTPS}{CA}", exit.Usage, "{HTTPS} speaks HTTP with TLS, but --api says http://")
	run("get q --url {AMQP}/none", exit.Refused, "mirrormq vhost add none")
	run("leader q --url {AMQP}/none", exit.NotFound, `there is no vhost "none"`, "mirrormq vhost add none")
	run("user add u --password-stdin --url {AMQP}", exit.OK)
	run("queues --url u:secret@{AMQP}", exit.Refused, "mirrormq user tags u")
	run("get q --url u:secret@{AMQP}", exit.Refused, "mirrormq user permit u --vhost /")
	run("user permit u --write none --url {AMQP}", exit.OK)
	run("publish q x --url u:secret@{AMQP}", exit.Refused, "write access", "mirrormq user permit u --vhost /")
}

func TestAnAlarmIsNamedAsTheCauseOfATimeout(t *testing.T) {
	run := addressed(t, broker.Config{DiskFreeLimit: 1 << 60})
	run("publish q x --timeout 500ms --url {AMQP}", exit.Timeout, "mirrormq: an alarm blocks publishers: b1 is low on disk\n", "hint: free disk space")
}

func TestStatusSaysWhomAFirstStartWaitsFor(t *testing.T) {
	at, err := freeport.Addresses(4)
	testsupport.Must(t, err)
	b1 := clitest.Start(t, "serve", "--name", "b1", "--data", t.TempDir(), "--amqp", "-", "--http", at[0],
		"--cluster", "b1="+at[1]+",b2="+at[2]+",b3="+at[3])
	const reason = "founds no cluster without b2, b3; start all listed brokers"
	b1.Stderr.WaitFor(t, reason)
	shown := clitest.Run(t, "", "status", "--api", "http://"+at[0]).Want(t, exit.OK)
	testsupport.ExpectText(t, "the status", shown.Stdout, reason)
}

func TestALostMajorityIsNamedAsTheCauseOfATimeout(t *testing.T) {
	cluster := clitest.Start(t, "cluster", "--data", t.TempDir(), "--amqp-port", "0", "--http-port", "0", "--backbone-port", "0",
		"--", "--pause-minority=false")
	brokers := regexp.MustCompile(`AMQP (\S+) .* pid (\d+)`).FindAllStringSubmatch(cluster.Stderr.WaitFor(t, "another broker takes over"), -1)
	t.Cleanup(func() { cluster.Signal(t, os.Interrupt) })
	b1 := clitest.Shell{URL: brokers[0][1]}
	b1.Run(t, "", "queue", "declare", "q").Want(t, exit.OK)
	for _, b := range brokers[1:] {
		pid, _ := strconv.Atoi(b[2])
		testsupport.Must(t, clitest.SignalTo(pid, os.Kill))
	}
	var running sync.WaitGroup // The commands wait side by side.
	for line, code := range map[string]int{
		"publish q x --timeout 3s": exit.Timeout, "publish --declare r x --timeout 3s": exit.Timeout, "consume q --count 1 --timeout 3s": exit.Timeout,
		"transfer 1 b1 --timeout 3s": exit.Timeout, "vhost add v --timeout 3s": exit.Timeout, "get q": exit.Failure,
	} {
		running.Go(func() {
			t.Run(line, func(t *testing.T) {
				b1.Run(t, "", strings.Fields(line)...).Want(t, code, "b1 has no majority of the brokers: it can't reach b2, b3", "hint: start the brokers that are down")
			})
		})
	}
	clitest.Start(t, "publish", "q", "x", "--timeout", "0", "--url", b1.URL).Stderr.WaitFor(t, "b2, b3; still waiting for a confirm")
	running.Wait()
}
