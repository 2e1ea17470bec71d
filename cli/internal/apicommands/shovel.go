package apicommands

import (
	"cmp"
	"context"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"time"

	"github.com/urfave/cli/v2"

	"github.com/mirrormq/mirrormq/cli/internal/api"
	"github.com/mirrormq/mirrormq/cli/internal/exit"
	"github.com/mirrormq/mirrormq/cli/internal/ui"
	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
)

// shovelPoll is the interval at which a command asks whether a shovel has started.
const shovelPoll = 100 * time.Millisecond

// ShovelCommand returns the command "shovel".
func ShovelCommand() *cli.Command {
	return &cli.Command{
		Name:  "shovel",
		Usage: "manage shovels, which move messages to another queue or cluster",
		Subcommands: []*cli.Command{shovelAddCommand(), {
			Name: "list", Usage: "list shovels with their state, and say why a shovel is down",
			Flags:  api.Flags(&cli.StringFlag{Name: "vhost", Usage: "limit the list to `VHOST`"}),
			Action: listAction(shovelList),
		}, {
			Name: "restart", Usage: "make a shovel connect again, or start a stopped shovel", ArgsUsage: "NAME",
			Description: `If the shovel has no owner, only an administrator can start it. That administrator becomes the owner.

Examples:
   mirrormq shovel restart to-north`,
			Flags:  api.Flags(shovelVhostFlag(), shovelWaitFlag()),
			Action: nameAction("a shovel's name", shovelRestart),
		}, {
			Name: "delete", Usage: "delete a shovel; its queues keep their messages", ArgsUsage: "NAME",
			Description: `Examples:
   mirrormq shovel delete to-north`,
			Flags:  api.Flags(shovelVhostFlag()),
			Action: nameAction("a shovel's name", shovelDelete),
		}},
	}
}

func shovelVhostFlag() cli.Flag {
	return &cli.StringFlag{Name: "vhost", Value: "/", Usage: "the shovel's `VHOST`"}
}

func shovelWaitFlag() cli.Flag {
	return &cli.DurationFlag{Name: "wait", Value: 5 * time.Second, Usage: "wait up to `TIME` for the shovel to connect; 0 doesn't wait"}
}

// shovelPath returns the API path of a shovel's parameter.
func shovelPath(c *cli.Context, name string) string {
	return "parameters/shovel/" + url.PathEscape(c.String("vhost")) + "/" + url.PathEscape(name)
}

func noSuchShovel(c *cli.Context, name string, err error) error {
	return exit.IfNotFound(err, cmp.Or(ui.BlanksAround(name), "see mirrormq shovel list"), "there is no shovel %q in vhost %q", name, c.String("vhost"))
}

// fetchShovels returns the shovels of --vhost, or of all vhosts if that flag is empty.
func fetchShovels(ctx context.Context, c *cli.Context, a *api.Client) ([]apitypes.Link, error) {
	list := []apitypes.Link{}
	err := a.Get(ctx, "links/"+url.PathEscape(c.String("vhost")), &list)
	return slices.DeleteFunc(list, func(l apitypes.Link) bool { return l.Kind != apitypes.LinkShovel }), err
}

// fetchShovel returns a shovel's status. The state is "" if the broker does not list the shovel.
func fetchShovel(ctx context.Context, c *cli.Context, a *api.Client, name string) (apitypes.Link, error) {
	list, err := fetchShovels(ctx, c, a)
	if i := slices.IndexFunc(list, func(l apitypes.Link) bool { return l.Name == name }); i >= 0 {
		return list[i], nil
	}
	return apitypes.Link{Vhost: c.String("vhost"), Kind: apitypes.LinkShovel, Name: name}, err
}

// fetchStaticShovel returns a static shovel's status. Its field Static is false if there is no such shovel.
func fetchStaticShovel(ctx context.Context, _ *cli.Context, a *api.Client, name string) (apitypes.Link, error) {
	var list []apitypes.Link
	err := a.Get(ctx, "links", &list)
	if i := slices.IndexFunc(list, func(l apitypes.Link) bool { return l.Static && l.Name == name }); i >= 0 {
		return list[i], nil
	}
	return apitypes.Link{Name: name}, err
}

func shovelList(ctx context.Context, c *cli.Context, a *api.Client) error {
	list, err := fetchShovels(ctx, c, a)
	switch {
	case err != nil:
		return withoutVhost(c, err)
	case c.Bool("json"):
		return ui.PrintJSON(c.App.Writer, list)
	case len(list) == 0:
		ui.Say(c, "no shovels")
		return nil
	}
	var rows [][]string
	for _, l := range list {
		vhost := ui.PrintableName(l.Vhost)
		if l.Static {
			vhost = "(static)"
		}
		rows = append(rows, []string{
			vhost, ui.PrintableName(l.Name), l.State, orDash(l.Node), describeEnd(l.Source), describeEnd(l.Destination),
			ui.Thousands(l.Passed), fmt.Sprintf("%.0f/s", l.Rate),
		})
	}
	p := &ui.Lines{W: c.App.Writer}
	p.Table([]string{"VHOST", "NAME", "STATE", "BROKER", "FROM", "TO", "PASSED", "RATE"}, rows)
	printDownLinks(p, ui.StyleOf(c.App.Writer), list)
	for _, line := range describeWaiting(list) {
		fmt.Fprintln(c.App.ErrWriter, line) // Scripts read only rows from the output while no shovel is down.
	}
	return p.Err
}

// describeEnd names the queue or exchange of an end, and the end's broker if that is remote.
func describeEnd(e apitypes.LinkEnd) string {
	text := "as published"
	if name := cmp.Or(e.Queue, e.Address); name != "" {
		text = ui.PrintableName(name)
	} else if e.Exchange != "" {
		text = "exchange " + ui.PrintableName(e.Exchange)
	}
	if u, err := url.Parse(e.URI); err == nil && u.Host != "" {
		text += " at " + ui.PrintableName(u.Host)
	}
	return text
}

func shovelRestart(ctx context.Context, c *cli.Context, a *api.Client, name string) error {
	before, err := fetchShovel(ctx, c, a, name)
	if err == nil {
		err = a.Do(ctx, http.MethodPost, "links/"+url.PathEscape(c.String("vhost"))+"/shovel/"+url.PathEscape(name)+"/restart", nil, nil)
	}
	if exit.IsNotFound(err) {
		before, _ = fetchStaticShovel(ctx, c, a, name) // After a failure, the first error stands.
		if before.Static {
			err = a.Do(ctx, http.MethodPost, "static-shovels/"+url.PathEscape(name)+"/restart", nil, nil)
		}
	}
	if err != nil {
		return noSuchShovel(c, name, err)
	}
	return reportStart(c, a, before, "was restarted")
}

func shovelDelete(ctx context.Context, c *cli.Context, a *api.Client, name string) error {
	err := a.Do(ctx, http.MethodDelete, shovelPath(c, name), nil, nil)
	if exit.IsNotFound(err) {
		if l, _ := fetchStaticShovel(ctx, c, a, name); l.Static { // After a failure, the first error stands.
			return exit.Errorf(exit.Failure, "remove it from each broker's configuration, and restart the brokers", "shovel %q is static", name)
		}
	}
	if err != nil {
		return noSuchShovel(c, name, err)
	}
	return ui.Report(c, map[string]string{"name": name, "vhost": c.String("vhost")}, "shovel %q was deleted", name)
}

// shovelFinished is the state that the commands report for a shovel that has deleted itself.
const shovelFinished = "finished"

// awaitShovel returns a shovel's status once a new attempt has succeeded or failed, or once --wait
// has passed. The argument is the status from before the command's change.
func awaitShovel(c *cli.Context, a *api.Client, before apitypes.Link) (apitypes.Link, error) {
	ctx, cancel := context.WithTimeout(c.Context, c.Duration("wait")+c.Duration("timeout"))
	defer cancel()
	fetch := fetchShovel
	if before.Static {
		fetch = fetchStaticShovel
	}
	for deadline := time.Now().Add(c.Duration("wait")); ; {
		l, err := fetch(ctx, c, a, before.Name)
		if err != nil {
			return l, err
		}
		if l.State == "" {
			if there, err := a.Has(ctx, shovelPath(c, l.Name)); !there {
				l.State = shovelFinished
				return l, err
			}
			l.State = apitypes.LinkStarting
		}
		isNew := l.State != before.State || !l.Since.Equal(before.Since) || !l.LastErrorAt.Equal(before.LastErrorAt)
		if (isNew && l.State != apitypes.LinkStarting) || !time.Now().Before(deadline) {
			return l, nil
		}
		if err := base.Sleep(ctx, shovelPoll); err != nil {
			return l, err
		}
	}
}

// reportStart waits for a shovel that the command has added or restarted, and reports its state.
func reportStart(c *cli.Context, a *api.Client, before apitypes.Link, did string) error {
	l, err := awaitShovel(c, a, before)
	if l.State == shovelFinished {
		l.Source, l.Destination = before.Source, before.Destination
	}
	for _, end := range []apitypes.LinkEnd{l.Source, l.Destination} {
		if end.Declared {
			fmt.Fprintf(c.App.ErrWriter, "the queue %s was missing, so the shovel has declared it\n", describeEnd(end))
		}
	}
	switch {
	case err != nil: // Use exit.Failure: after exit.Connect, the command would repeat its change at the next broker.
		return exit.Errorf(exit.Failure, "see mirrormq shovel list", "shovel %q %s, but its state is unknown: %v", l.Name, did, err)
	case c.Duration("wait") <= 0:
		return ui.Report(c, l, "shovel %q %s", l.Name, did)
	case l.State == shovelFinished:
		return ui.Report(c, l, "shovel %q %s, and has finished already", l.Name, did)
	case l.State == apitypes.LinkRunning:
		return ui.Report(c, l, "shovel %q %s, and runs on %s: from %s to %s", l.Name, did, l.Node, describeEnd(l.Source), describeEnd(l.Destination))
	}
	if c.Bool("json") {
		if err := ui.PrintJSON(c.App.Writer, l); err != nil {
			return err
		}
	}
	hint := "the shovel stays stored: see mirrormq shovel list, or run " + ui.CommandLine("shovel delete", "", []string{l.Name}, "--vhost", l.Vhost)
	if l.Static {
		hint = "see mirrormq shovel list"
	}
	if !l.Down() {
		return exit.Errorf(exit.Timeout, hint, "shovel %q %s, but has not connected within %v", l.Name, did, c.Duration("wait"))
	}
	return exit.Errorf(exit.Failure, hint, "shovel %q %s, but does not run: %s", l.Name, did, l.Reason)
}
