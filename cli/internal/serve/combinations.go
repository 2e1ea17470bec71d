package serve

import (
	"cmp"
	"slices"
	"strings"

	"github.com/urfave/cli/v2"

	"github.com/mirrormq/mirrormq/broker"
	"github.com/mirrormq/mirrormq/cli/internal/cmdline"
	"github.com/mirrormq/mirrormq/cli/internal/exit"
)

// refuseUnused returns an error for a flag of serve that has no effect without another setting. It looks only at the
// command line: a file or a variable may serve several brokers, of which a flag changes one.
func refuseUnused(c *cli.Context, config *broker.Config) error {
	mayEnable := func(isOn bool) bool { return isOn || c.String("rabbitmq-config") != "" } // rabbitmq-plugins may do so later.
	return cmp.Or(
		cmdline.OnlyIf(c, config.Fsync == "interval", "--fsync interval", "fsync-interval"),
		cmdline.OnlyIf(c, config.AMQPS != "" || config.AdvertiseAMQPS == "-", "--amqps", "advertise-amqps"),
		cmdline.OnlyIf(c, !config.RemoteGuest, "--remote-guest=false", "nearby-guest"),
		cmdline.OnlyIf(c, len(config.CORSOrigins) > 0, "--cors-origins", "cors-max-age"),
		cmdline.OnlyIf(c, config.HTTP != "-" || config.HTTPS != "", "--http or --https", "http-path-prefix", "http-session-time", "hsts", "cors-origins"),
		cmdline.OnlyIf(c, mayEnable(config.EventExchange), "--event-exchange", "event-vhost", "event-protocol"),
		cmdline.OnlyIf(c, mayEnable(config.Prometheus != "-" || config.PrometheusTLS != "" || !config.PrometheusPerObject),
			"--prometheus or --prometheus-tls", "prometheus-per-object"),
		cmdline.OnlyIf(c, mayEnable(config.Prometheus != "-" || config.PrometheusTLS != ""), "--prometheus or --prometheus-tls", "prometheus-login"),
	)
}

// withPassedFlags returns the command line of a local cluster's broker. The flags after "--" replace the cluster's own
// choices, which are pairs of a flag and its value. It returns an error if the user has also made such a choice.
func withPassedFlags(c *cli.Context, own []string) ([]string, error) {
	args, passed := []string{"serve"}, c.Args().Slice()
	for pair := range slices.Chunk(own, 2) {
		name := strings.TrimPrefix(pair[0], "--")
		isSame := func(arg string) bool {
			flag, _, _ := strings.Cut(arg, "=")
			return flag == "--"+name || flag == "-"+name
		}
		if !slices.ContainsFunc(passed, isSame) {
			args = append(args, pair...)
			continue
		}
		for _, flag := range []string{name, name + "-port"} {
			if cmdline.IsTyped(c, flag) {
				return nil, exit.Usagef("--%s can't be combined with --%s after --", flag, name)
			}
		}
	}
	if at := slices.Index(own, "--prometheus"); at >= 0 && own[at+1] != "-" && !asksForMetrics(c) {
		args = append(args, "--prometheus-login") // The broker would take the cluster's choice for the user's.
	}
	return append(args, passed...), nil
}
