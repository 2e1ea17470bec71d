package brokerurl

import (
	"cmp"
	"context"
	"slices"

	"github.com/urfave/cli/v2"

	"github.com/mirrormq/mirrormq/cli/internal/cmdline"
	"github.com/mirrormq/mirrormq/internal/host/places"
)

// The addresses that the commands use if the user names none.
const (
	DefaultURL = places.DefaultAMQP
	DefaultAPI = places.DefaultAPI
)

// The environment variables of --url and --api.
const (
	URLVariable = "MIRRORMQ_URL"
	APIVariable = "MIRRORMQ_API"
)

// LoginVariable holds USER:PASSWORD for the default addresses. Unlike a URL it needs no escaping, so a
// container's definition can build it from a secret.
const LoginVariable = "MIRRORMQ_LOCAL_LOGIN"

// URLFlag returns the flag --url.
func URLFlag() cli.Flag {
	return &cli.StringFlag{
		Name: "url", Aliases: []string{"u"}, EnvVars: []string{URLVariable}, Value: DefaultURL, DefaultText: "127.0.0.1",
		Usage:  "the broker's `URL`: HOST[:PORT], amqp[s]://USER:PASSWORD@HOST/VHOST or http[s]://…; separate several with commas",
		Action: carryVhost,
	}
}

// APIFlag returns the flag --api.
func APIFlag() cli.Flag {
	return &cli.StringFlag{Name: "api", EnvVars: []string{APIVariable}, Usage: "the `URL` of the HTTP API, if --url can't find it"}
}

// listKey is the key of the command's List in the app's Metadata.
const listKey = "brokers"

// Of returns the brokers of the running command. The first call may take compareTime.
func Of(c *cli.Context) (*List, error) {
	if l := InUse(c); l != nil {
		return l, nil
	}
	for _, flag := range []string{"url", "api"} {
		if cmdline.IsTyped(c, flag) && c.String(flag) == "" { // A script's unset variable must not select another broker.
			return parseList("--"+flag, "")
		}
	}
	if flag := vhostFlag(c); flag != nil && (flag.Value != "" || ProtocolOf(c.Command) == AMQP || coversAllVhosts(c)) {
		if err := cmdline.NotEmpty(c, "vhost"); err != nil { // Only in a list does that mean all vhosts.
			return nil, err
		}
	}
	choice, err := Choose(typed(c, "url"), typed(c, "api"))
	if err == nil {
		err = choice.Check(c.Context)
	}
	if err != nil {
		return nil, err
	}
	Use(c, choice.For(ProtocolOf(c.Command)))
	return InUse(c), nil
}

// typed returns the value that a flag has on the command line, or "".
func typed(c *cli.Context, flag string) string {
	if !cmdline.IsTyped(c, flag) {
		return ""
	}
	return c.String(flag)
}

// Use makes the running command use other brokers than its flags name.
func Use(c *cli.Context, l *List) { c.App.Metadata[listKey] = l }

// InUse returns the brokers of the running command, or nil if it has not asked for them.
func InUse(c *cli.Context) *List {
	l, _ := c.App.Metadata[listKey].(*List)
	return l
}

// ProtocolOf returns the protocol that a command speaks.
func ProtocolOf(command *cli.Command) Protocol {
	if cmdline.FlagOf(command, "api") != nil {
		return HTTP
	}
	return AMQP
}

// URLs returns the URLs of the running command's brokers, for the protocol that the command speaks.
func URLs(ctx context.Context, c *cli.Context) ([]string, error) {
	l, err := Of(c)
	if err != nil {
		return nil, err
	}
	return l.Find(ctx, ProtocolOf(c.Command))
}

// VhostOf returns the vhost in which a command that covers all vhosts looks up a name.
func VhostOf(c *cli.Context) (string, error) {
	if vhost := c.String("vhost"); vhost != "" {
		return vhost, nil
	}
	vhost, err := VhostOfURL(typed(c, "url"))
	return cmp.Or(vhost, "/"), err
}

// vhostFlag returns the command's flag --vhost, or nil if it has none that takes one vhost.
func vhostFlag(c *cli.Context) *cli.StringFlag {
	flag, _ := cmdline.FlagOf(c.Command, "vhost").(*cli.StringFlag)
	return flag
}

// coversAllVhosts reports whether the command copies a whole cluster unless it has --vhost. A URL doesn't narrow such
// a command, so that no copy lacks anything by surprise.
func coversAllVhosts(c *cli.Context) bool {
	return slices.Contains([]string{"backup", "restore", "export", "import"}, c.Command.Name)
}

// carryVhost makes the URL's vhost the default of --vhost.
func carryVhost(c *cli.Context, _ string) error {
	if vhostFlag(c) == nil || c.IsSet("vhost") || coversAllVhosts(c) {
		return nil
	}
	vhost, err := VhostOfURL(typed(c, "url"))
	if err != nil || vhost == "" {
		return err
	}
	return c.Set("vhost", vhost)
}
