package links

import (
	"fmt"
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"testing"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"github.com/mirrormq/mirrormq/internal/host/freeport"
	"github.com/mirrormq/mirrormq/internal/host/launch"
	"github.com/mirrormq/mirrormq/internal/systemtest"
	"github.com/mirrormq/mirrormq/internal/systemtest/peer"
	"github.com/mirrormq/mirrormq/internal/testsupport/wait"
)

func TestStaticShovelsAndAPathPrefixMeanTheSameOnBothBrokers(t *testing.T) {
	systemtest.Suite(t)
	t.Run("MirrorMQ", func(t *testing.T) {
		dir := t.TempDir()
		t.Setenv("RABBITMQ_ENABLED_PLUGINS", "rabbitmq_shovel_management")
		playStaticShovels(t, launch.MirrorMQ{Binary: systemtest.Binary(t)}, launch.Config{Dir: dir, Args: []string{"--rabbitmq-config", dir}})
	})
	t.Run("RabbitMQ", func(t *testing.T) {
		plugins := []string{"rabbitmq_shovel_management", "rabbitmq_amqp1_0"}
		playStaticShovels(t, peer.RabbitMQ(t), launch.Config{Dir: t.TempDir(), HTTP: true, Plugins: plugins, PathPrefix: "/mq"})
	})
}

func playStaticShovels(t *testing.T, program launch.Program, config launch.Config) {
	addresses, err := freeport.Addresses(1)
	must(t, err)
	config.AMQPPort = int(netip.MustParseAddrPort(addresses[0]).Port())
	text, err := os.ReadFile("testdata/static.config")
	must(t, err)
	path := filepath.Join(config.Dir, "advanced.config")
	must(t, os.WriteFile(path, []byte(strings.ReplaceAll(string(text), "PORT", fmt.Sprint(config.AMQPPort))), 0o600))
	t.Setenv("RABBITMQ_ADVANCED_CONFIG_FILE", path)
	s := &site{t: t, broker: systemtest.Start(t, program, config)}

	api := systemtest.API{URL: s.broker.HTTPURL() + "/mq/api/"}
	wait.Until(t, "four static shovels that run, without a vhost or a password", func() error {
		_, answer, err := api.Send(t.Context(), "GET", "shovels", "")
		must(t, err)
		answer = strings.ReplaceAll(answer, `"flow"`, `"running"`) // RabbitMQ shows that until a sender has credit.
		allRun := strings.Count(answer, `"type":"static"`) == 4 && strings.Count(answer, `"state":"running"`) == 4
		showsPassword := strings.Contains(answer, ":guest") && program.Name() != "rabbitmq" // It shows those of AMQP 1.0.
		if !allRun || showsPassword || strings.Contains(answer, `"vhost"`) {
			return fmt.Errorf("got %s", answer)
		}
		return nil
	})
	connection, err := amqp091.Dial(s.uri())
	must(t, err)
	defer connection.Close()
	s.channel, err = connection.Channel()
	must(t, err)
	must(t, s.channel.Confirm(false))
	_, err = s.channel.QueueDeclare("last", true, false, false, false, amqp091.Table{"x-max-length": 500}) // Other arguments would fail.
	must(t, err)

	bodies := numbered("m", 100)
	s.publish("amq.topic", "a.b", bodies...)
	d := expect(t, s.consume("last"), bodies...)
	got := fmt.Sprintln(d.Exchange, d.RoutingKey, d.DeliveryMode, d.ContentType, d.Headers["n"])
	if want := "outer third 1 a/b 7\n"; got != want {
		t.Errorf("got the route and properties %s want %s", got, want)
	}
	if d.CorrelationId != "c" && program.Name() != "rabbitmq" { // With RabbitMQ 4.2.5, that property of AMQP 1.0 does not arrive.
		t.Errorf("the correlation id is %q, want c", d.CorrelationId)
	}
	hops := fmt.Sprint(d.Headers["x-shovelled"])
	if want := "shovel-name:current shovel-type:static shovelled-by:"; !strings.Contains(hops, want) {
		t.Errorf("x-shovelled is %s, want it to contain %s", hops, want)
	}
}
