package brokerurl

import (
	"cmp"
	"context"
	"net/url"
	"os"
	"strings"

	"github.com/urfave/cli/v2"

	"github.com/mirrormq/mirrormq/cli/internal/cmdline"
	"github.com/mirrormq/mirrormq/cli/internal/exit"
	"github.com/mirrormq/mirrormq/cli/internal/ui"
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
	return &cli.StringFlag{Name: "api", EnvVars: []string{APIVariable}, Usage: "the `URL` of the HTTP API, if --url can't find it; overrides --url"}
}

// Choose returns the list that a command uses for a protocol. The arguments hold the values of --url
// and --api on the command line, or "". For HTTP, a flag comes before a variable, and then the API's
// own setting comes before the URL. The caller must call List.Settle before it uses the list.
func Choose(want Protocol, typedURL, typedAPI string) (*List, error) {
	switch urls, apis := os.Getenv(URLVariable), os.Getenv(APIVariable); {
	case want == HTTP && typedAPI != "":
		return ParseAPIs("--api", typedAPI)
	case typedURL != "":
		return ParseList("--url", typedURL)
	case urls == "" && apis == "" && os.Getenv(LoginVariable) != "":
		return localWithLogin(want, os.Getenv(LoginVariable))
	case want == HTTP && apis != "":
		return ParseAPIs(APIVariable, apis)
	case want == HTTP && (urls == "" || hasAMQPScheme(urls)):
		return localUnless(HTTP, URLVariable, urls)
	case urls != "":
		return ParseList(URLVariable, urls)
	default:
		return localUnless(AMQP, APIVariable, apis)
	}
}

// localWithLogin returns the default address of a protocol, with the login USER:PASSWORD.
func localWithLogin(want Protocol, login string) (*List, error) {
	user, password, isPair := strings.Cut(login, ":")
	if !isPair || user == "" {
		return nil, exit.Usagef("%s: write USER:PASSWORD", LoginVariable)
	}
	l, _ := localUnless(want, "", "") // Only a variable's value can be invalid.
	l.Source = LoginVariable
	l.Addresses[0].login, l.Addresses[0].whole = url.UserPassword(user, password), ""
	return l, nil
}

// listKey is the key of the command's List in the app's Metadata.
const listKey = "brokers"

// Of returns the brokers of the running command.
func Of(c *cli.Context) (*List, error) {
	if l := InUse(c); l != nil {
		return l, nil
	}
	typed := map[string]string{}
	for _, flag := range []string{"url", "api"} {
		if !cmdline.IsTyped(c, flag) {
			continue
		}
		if typed[flag] = c.String(flag); typed[flag] == "" { // An empty shell variable must not select another broker.
			return ParseList("--"+flag, "")
		}
	}
	own, variable := "url", URLVariable
	if ProtocolOf(c.Command) == HTTP {
		own, variable = "api", APIVariable
	}
	if len(typed) == 0 && c.IsSet(own) && c.String(own) == "" { // Nor must an empty variable.
		return ParseList(variable, "")
	}
	if len(typed) == 0 && c.IsSet("url") && c.String("url")+os.Getenv(APIVariable) == "" {
		return ParseList(URLVariable, "")
	}
	if flag, is := cmdline.FlagOf(c.Command, "vhost").(*cli.StringFlag); is && flag.Value != "" && c.String("vhost") == "" {
		return nil, exit.Usagef("--vhost is empty")
	}
	l, err := Choose(ProtocolOf(c.Command), typed["url"], typed["api"])
	if err == nil {
		l = l.Settle(c.Context)
		Use(c, l)
	}
	return l, err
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
	if ui.IsTerminal(c.App.ErrWriter) { // Scripts get no new output.
		if note := l.note(cmdline.FlagOf(c.Command, "vhost") != nil && !c.IsSet("vhost")); note != "" {
			ui.Say(c, "note: %s; remove the scheme from the variable to change that", note)
		}
	}
	return l.Find(ctx, ProtocolOf(c.Command))
}

// Vhost returns the vhost that the list gives to a command, or "".
func (l *List) Vhost() string { return l.Addresses[0].Vhost }

// VhostOf returns the vhost in which the running command looks up a name.
func VhostOf(c *cli.Context) string {
	named := c.String("vhost")
	if l, err := Of(c); err == nil {
		named = cmp.Or(named, l.Vhost())
	}
	return cmp.Or(named, "/")
}

// carryVhost makes the URL's vhost the default of --vhost, for lists and for commands that work in
// one vhost. Backups and definitions still cover all vhosts, so that they lack nothing by surprise.
func carryVhost(c *cli.Context, _ string) error {
	flag, is := cmdline.FlagOf(c.Command, "vhost").(*cli.StringFlag)
	if !is || c.IsSet("vhost") || (flag.Value == "" && c.Command.Name != "list" && c.Command.Name != "queues") {
		return nil
	}
	l, err := Of(c)
	if err != nil || l.Vhost() == "" {
		return err
	}
	if l.mayBeLocal && flag.Value != "" && flag.Value != l.Vhost() {
		return exit.Errorf(exit.Usage, "give --vhost, or remove the scheme from the variable",
			"%s names the vhost %q, but this command would use %q on a local broker", URLVariable, l.Vhost(), flag.Value)
	}
	return c.Set("vhost", l.Vhost())
}
