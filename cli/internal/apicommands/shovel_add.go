package apicommands

import (
	"context"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"time"

	"github.com/urfave/cli/v2"

	"github.com/mirrormq/mirrormq/cli/internal/api"
	"github.com/mirrormq/mirrormq/cli/internal/cmdline"
	"github.com/mirrormq/mirrormq/cli/internal/exit"
	"github.com/mirrormq/mirrormq/cli/internal/ui"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
)

func shovelAddCommand() *cli.Command {
	return &cli.Command{
		Name: "add", Usage: "create a shovel, and say whether it runs", ArgsUsage: "NAME",
		Description: `The cluster runs the shovel until you delete it. A source or destination without a
URL is in this cluster, and the shovel uses it with your permissions. A missing queue
is declared. If the shovel can't connect, the command says why and exits with 1; the
shovel stays and keeps trying.

Examples:
   mirrormq shovel add drain --from-queue old --to-queue new --delete-after queue-length
   mirrormq shovel add to-north --from-queue orders --to-queue orders \
      --to amqps://shop@north.example --to-password-file /run/secrets/shop`,
		Flags: api.Flags(
			shovelVhostFlag(),
			&cli.StringFlag{Name: "from", Usage: "the source's AMQP `URL`, or a comma-separated list; without it, this cluster"},
			&cli.StringFlag{Name: "from-password-file", Usage: "read the password for --from from `FILE`; - for standard input"},
			&cli.StringFlag{Name: "from-queue", Usage: "take the messages of `QUEUE`"},
			&cli.StringFlag{Name: "from-exchange", Usage: "take the messages that `EXCHANGE` routes with --from-key"},
			&cli.StringFlag{Name: "from-key", Usage: "the binding `KEY` for --from-exchange"},
			&cli.StringFlag{Name: "to", Usage: "the destination's AMQP `URL`, or a comma-separated list; without it, this cluster"},
			&cli.StringFlag{Name: "to-password-file", Usage: "read the password for --to from `FILE`; - for standard input"},
			&cli.StringFlag{Name: "to-queue", Usage: "publish to `QUEUE`"},
			&cli.StringFlag{Name: "to-exchange", Usage: "publish to `EXCHANGE`; without this or --to-queue, each message keeps its exchange"},
			&cli.StringFlag{Name: "to-key", Usage: "publish with the routing key `KEY` instead of each message's own"},
			&cli.StringFlag{Name: "delete-after", Usage: "delete the shovel after `N` messages; queue-length means as many as the source queue has at the start"},
			&cli.StringFlag{Name: "ack-mode", Value: "on-confirm", Usage: "`MODE`: on-confirm (loses no message), on-publish or no-ack (both may lose messages)"},
			&cli.IntFlag{Name: "prefetch", Value: 1000, Usage: "keep up to `N` messages in flight"},
			&cli.DurationFlag{Name: "reconnect-delay", Value: 5 * time.Second, Usage: "wait `TIME` after a failure; 0 makes no further attempt"},
			shovelWaitFlag(),
		),
		Action: cmdline.WithArgument("a shovel's name", func(c *cli.Context, name string) error {
			value, err := shovelValue(c) // This reads the passwords before --timeout starts.
			if err != nil {
				return err
			}
			return api.With(c, func(ctx context.Context, a *api.Client) error { return shovelAdd(ctx, c, a, name, value) })
		}),
	}
}

// shovelKeys maps the flags that hold plain text to the keys of a shovel's parameter.
var shovelKeys = map[string]string{
	"from-queue": "src-queue", "from-exchange": "src-exchange", "from-key": "src-exchange-key",
	"to-queue": "dest-queue", "to-exchange": "dest-exchange", "to-key": "dest-exchange-key",
	"ack-mode": "ack-mode", "delete-after": "src-delete-after",
}

// checkShovelFlags reports mistakes in the flags. The broker could not name the flags in its errors,
// because it sees only the keys of the shovel's parameter.
func checkShovelFlags(c *cli.Context) error {
	switch delay := c.Duration("reconnect-delay"); {
	case c.IsSet("from-queue") == c.IsSet("from-exchange"):
		return exit.Usagef("give either --from-queue or --from-exchange")
	case c.IsSet("from-key") && !c.IsSet("from-exchange"):
		return exit.Usagef("--from-key needs --from-exchange")
	case c.IsSet("to-queue") && (c.IsSet("to-exchange") || c.IsSet("to-key")):
		return exit.Usagef("--to-queue can't be combined with --to-exchange or --to-key")
	case c.String("from") == c.String("to") && !c.IsSet("to-exchange") && !c.IsSet("to-key") && (!c.IsSet("to-queue") || c.String("to-queue") == c.String("from-queue")):
		return exit.Usagef("the shovel would pass messages back to their source: name another destination with --to, --to-queue or --to-exchange")
	case c.String("from-password-file") == "-" && c.String("to-password-file") == "-":
		return exit.Usagef("only one password can come from standard input")
	case delay < 0 || delay%time.Second != 0:
		return exit.Usagef("--reconnect-delay: want whole seconds, such as 5s")
	}
	return nil
}

// shovelValue returns the value of the shovel's parameter. It holds only the settings that were given.
func shovelValue(c *cli.Context) (value map[string]any, err error) {
	if err := checkShovelFlags(c); err != nil {
		return nil, err
	}
	value = make(map[string]any)
	for flag, key := range shovelKeys {
		if c.IsSet(flag) {
			value[key] = c.String(flag)
		}
	}
	if n, err := strconv.Atoi(c.String("delete-after")); err == nil {
		value["src-delete-after"] = n
	}
	if c.IsSet("prefetch") {
		value["src-prefetch-count"] = c.Int("prefetch")
	}
	if c.IsSet("reconnect-delay") {
		value["reconnect-delay"] = int(c.Duration("reconnect-delay") / time.Second)
	}
	if value["src-uri"], err = endURIs(c, "from"); err != nil {
		return nil, err
	}
	value["dest-uri"], err = endURIs(c, "to")
	return value, err
}

// endURIs returns the URI of the flag "from" or "to", or a list if there are several. Each URI holds
// the password from the flag's password file.
func endURIs(c *cli.Context, flag string) (any, error) {
	uris := []string{"amqp:///" + url.PathEscape(c.String("vhost"))}
	if c.IsSet(flag) {
		uris = strings.Split(c.String(flag), ",")
	}
	if fileFlag := flag + "-password-file"; c.IsSet(fileFlag) {
		password, err := readPassword(c, fileFlag, c.String(fileFlag))
		if err != nil {
			return nil, err
		}
		for i := range uris {
			u, err := url.Parse(uris[i])
			if err != nil || u.User.Username() == "" { // The parser's error would quote the URL.
				return nil, exit.Usagef("--%s needs --%s with a user's name, such as amqp://USER@HOST", fileFlag, flag)
			}
			u.User = url.UserPassword(u.User.Username(), password)
			uris[i] = u.String()
		}
	}
	if len(uris) == 1 {
		return uris[0], nil
	}
	return uris, nil
}

func shovelAdd(ctx context.Context, c *cli.Context, a *api.Client, name string, value map[string]any) error {
	switch there, err := a.Has(ctx, shovelPath(c, name)); {
	case err != nil:
		return err
	case there:
		return exit.Errorf(exit.Refused, "to change it, delete it first: "+ui.CommandLine("shovel delete", c.String("vhost"), []string{name}), "there is a shovel %q already", name)
	}
	before := apitypes.Link{Name: name, Source: missingQueue(ctx, c, a, "from"), Destination: missingQueue(ctx, c, a, "to")}
	if err := a.Do(ctx, http.MethodPut, shovelPath(c, name), map[string]any{"value": value}, nil); err != nil {
		return withoutVhost(c, err)
	}
	ui.WarnOfBlanks(c, name)
	return reportStart(c, a, before, "was created")
}

// missingQueue describes the end "from" or "to" if it is a missing queue of this cluster. It serves a
// shovel that deletes itself, which may be gone before the command sees its status.
func missingQueue(ctx context.Context, c *cli.Context, a *api.Client, flag string) apitypes.LinkEnd {
	if name := c.String(flag + "-queue"); name != "" && !c.IsSet(flag) && c.IsSet("delete-after") {
		if there, err := a.Has(ctx, api.QueuePath(c.String("vhost"), name)); err == nil && !there {
			return apitypes.LinkEnd{Queue: name, Declared: true}
		}
	}
	return apitypes.LinkEnd{}
}
