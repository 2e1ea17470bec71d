package command

import (
	"cmp"
	"io"
	"net/url"
	"os"
	"strings"
	"testing"

	"github.com/mirrormq/mirrormq/cli/internal/adminstyle"
	"github.com/mirrormq/mirrormq/cli/internal/clitest"
	"github.com/mirrormq/mirrormq/cli/internal/exit"
)

// brokerShell starts a broker, and returns a function that runs a line as a shell would split it.
func brokerShell(t *testing.T) func(line string) clitest.Result {
	url, api := clitest.StartBroker(t)
	t.Setenv("MIRRORMQ_URL", url)
	t.Setenv("MIRRORMQ_API", api)
	return func(line string) clitest.Result {
		words, _ := splitLine(line)
		return clitest.Run(t, "", words...)
	}
}

// The lines are not run, because they would reach other brokers.
func TestTheAnswerToRabbitmqadminSyntaxRepeatsNothingOfTheLine(t *testing.T) {
	for _, line := range []string{
		"purge queue name=secret -u elsewhere",
		"queue declare name=q --url=amqp://app:secret@elsewhere/v",
		"list queues --url app:secret@elsewhere",
		"list queues --api http://app:secret@elsewhere",
		"get queue=secret --json",
		"declare user name=u password=secret tags=monitoring",
		"declare user name=u password_hash=secret tags=",
		"-u app -p secret list queues name",
		"-u app -psecret list queues",
		"-u app --pass secret list queues",
	} {
		words, _ := splitLine("mirrormq " + line)
		f := exit.Classify(adminstyle.Guard(newApp(commands(), nil, io.Discard, io.Discard), words, func() error { return exit.Usagef("failed") }))
		answer := f.Error() + "\n" + f.Hint
		if f.Code != exit.Usage || !strings.Contains(answer, "takes the broker from -H and -P") || strings.Contains(answer, "secret") {
			t.Errorf("%s: want a usage error that names -H and -P, and no password, got %d %s", line, f.Code, answer)
		}
	}
}

func TestRabbitmqadminSyntaxPointsToTheToolThatRunsIt(t *testing.T) {
	run := brokerShell(t)
	api, _ := url.Parse(os.Getenv("MIRRORMQ_API"))
	for _, c := range []struct{ typed, meant string }{ // An empty meant stands for the typed words.
		{"declare queue name=orders durable=true", ""},
		{"queue declare name=orders", "declare queue name=orders"},
		{"queue declare tmp durable=false colour=red", "declare queue name=tmp durable=false"},
		{"declare queue name=-a", ""},
		{`declare queue 'name=a b' queue_type=quorum 'arguments={"x-message-ttl":60000}'`, ""},
		{"declare exchange type=topic name=e", "declare exchange name=e type=topic"},
		{"declare binding source=e destination=orders routing_key=a.b", ""},
		{"bind destination=tmp source=e", "declare binding source=e destination=tmp"},
		{"publish routing_key=orders 'payload=a=1 b'", ""},
		{"publish exchange=e routing_key=a.b payload=hi", "publish routing_key=a.b payload=hi exchange=e"},
		{"get queue=orders", ""},
		{"get queue=orders count=2 ackmode=ack_requeue_false", ""},
		{"purge queue name=orders", ""},
		{"delete binding source=e destination=orders destination_type=queue properties_key=a.b", ""},
		{"delete queue name=orders", ""},
		{"vhost add name=v", "declare vhost name=v"},
		{"declare permission user=guest vhost=v configure=a write=a read=", ""},
		{`declare operator_policy name=p pattern=a 'definition={"max-length":5}' apply-to=queues`, ""},
		{`-V v declare policy name=p pattern=. 'definition={"expires":1000}' priority=-1`, ""},
		{"list queues name messages", ""},
		{"list policies", ""},
		{"show overview", ""},
	} {
		meant := cmp.Or(c.meant, c.typed)
		run(c.typed).Want(t, exit.Usage, "rabbitmqadmin's syntax", "mirrormq rabbitmqadmin")
		run("rabbitmqadmin -H "+api.Hostname()+" -P "+api.Port()+" "+meant).Want(t, exit.OK)
	}
	run("publish --declare name=new hi").Want(t, exit.Usage, "rabbitmqadmin's syntax")
	run("consume queue=tmp").Want(t, exit.Usage, "rabbitmqadmin's syntax")
	for _, list := range []string{"queue list", "exchange list", "vhost list"} {
		if r := run(list).Want(t, exit.OK); strings.Contains(r.Stdout, "=") {
			t.Errorf("want no name with \"=\", got %s", r.Stdout)
		}
	}
}

func TestNamesAndBodiesMayContainAnEqualsSign(t *testing.T) {
	run := brokerShell(t)
	run("queue declare name=x").Want(t, exit.Usage, "write -- before it")
	for _, line := range []string{
		"queue declare -- name=x", "queue declare name=x --passive", "queue declare queue=x", "queue declare type=a", "queue declare node=3",
		"exchange declare source=e", "bind source=e queue=x -k k", "vhost add env=test", "publish --declare exchange=a hi",
		"publish name=x routing_key=y", "publish queue=x payload=1", "publish -e source=e -k k routing_key=2", "purge name=x", "queue delete name=x",
	} {
		run(line).Want(t, exit.OK)
	}
	run("get queue=x --count 5").WantOut(t, "payload=1\nrouting_key=2\n")
	run("get queue=x").Want(t, exit.Empty)
	run("get a=b").Want(t, exit.NotFound)
}
