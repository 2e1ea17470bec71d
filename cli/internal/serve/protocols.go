package serve

import (
	"strings"

	"github.com/urfave/cli/v2"

	"github.com/mirrormq/mirrormq/broker"
	"github.com/mirrormq/mirrormq/cli/internal/rabbitconf"
	"github.com/mirrormq/mirrormq/internal/model/protocolconf"
)

// protocolListeners lists the listeners of the protocols beside AMQP. They are off by default.
var protocolListeners = protocolconf.ListenersWhere(protocolconf.Listener.IsBesideAMQP)

// protocolFlags returns the flags for the protocols beside AMQP.
func protocolFlags() (flags []cli.Flag) {
	for _, l := range protocolListeners {
		flags = append(flags, &cli.StringFlag{
			Name: l.Flag, EnvVars: envName(l.Flag), Usage: "listen for " + l.Clients + " at `ADDRESS`; - for none",
		})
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

// certificateFlags names the listeners that ask clients for certificates, like this: "--a, --b and --c".
func certificateFlags() string {
	flags := protocolconf.FlagsWhere(protocolconf.Listener.AsksForCertificates)
	last := len(flags) - 1
	return "--" + strings.Join(flags[:last], ", --") + " and --" + flags[last]
}

// readProtocols copies the flags of protocolFlags into a configuration.
func readProtocols(c *cli.Context, config *broker.Config) (err error) {
	for _, l := range protocolListeners {
		*l.AddressIn(config) = strings.TrimPrefix(c.String(l.Flag), "-")
	}
	config.Protocols, err = parseMapping(rabbitconf.ProtocolsFlag, c.String(rabbitconf.ProtocolsFlag))
	return err
}
