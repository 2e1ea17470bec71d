package serve

import (
	"strings"

	"github.com/urfave/cli/v2"

	"github.com/mirrormq/mirrormq/broker"
	"github.com/mirrormq/mirrormq/cli/internal/rabbitconf"
)

// protocolListeners lists the listeners of the protocols beside AMQP. They are off by default.
var protocolListeners = []struct {
	flag, clients string
	address       func(*broker.Config) *string
}{
	{"stomp", "STOMP clients", func(c *broker.Config) *string { return &c.STOMP }},
	{"stomps", "STOMP clients with TLS", func(c *broker.Config) *string { return &c.STOMPS }},
	{"web-stomp", "STOMP clients over WebSocket", func(c *broker.Config) *string { return &c.WebSTOMP }},
	{"web-stomps", "STOMP clients over WebSocket with TLS", func(c *broker.Config) *string { return &c.WebSTOMPS }},
	{"mqtt", "MQTT clients", func(c *broker.Config) *string { return &c.MQTT }},
	{"mqtts", "MQTT clients with TLS", func(c *broker.Config) *string { return &c.MQTTS }},
	{"web-mqtt", "MQTT clients over WebSocket", func(c *broker.Config) *string { return &c.WebMQTT }},
	{"web-mqtts", "MQTT clients over WebSocket with TLS", func(c *broker.Config) *string { return &c.WebMQTTS }},
	{"stream", "clients of the stream protocol", func(c *broker.Config) *string { return &c.Stream }},
	{"streams", "clients of the stream protocol with TLS", func(c *broker.Config) *string { return &c.Streams }},
}

// protocolFlags returns the flags for the protocols beside AMQP.
func protocolFlags() (flags []cli.Flag) {
	for _, l := range protocolListeners {
		flags = append(flags, &cli.StringFlag{Name: l.flag, EnvVars: envName(l.flag), Usage: "listen for " + l.clients + " at `ADDRESS`; - for none"})
	}
	return append(flags, &cli.StringFlag{
		Name: rabbitconf.ProtocolsFlag, EnvVars: envName(rabbitconf.ProtocolsFlag),
		Usage: "`SETTINGS` for the protocols beside AMQP: a YAML mapping with the keys of rabbitmq.conf; put it into --config",
	})
}

func protocolFlagNames() (names []string) {
	for _, f := range protocolFlags() {
		names = append(names, f.Names()[0])
	}
	return names
}

// readProtocols copies the flags of protocolFlags into a configuration.
func readProtocols(c *cli.Context, config *broker.Config) (err error) {
	for _, l := range protocolListeners {
		*l.address(config) = strings.TrimPrefix(c.String(l.flag), "-")
	}
	config.Protocols, err = parseMapping(rabbitconf.ProtocolsFlag, c.String(rabbitconf.ProtocolsFlag))
	return err
}
