package apicommands

import (
	"cmp"
	"encoding/json"
	"fmt"
	"math"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/urfave/cli/v2"

	"github.com/mirrormq/mirrormq/cli/internal/api"
	"github.com/mirrormq/mirrormq/cli/internal/exit"
	"github.com/mirrormq/mirrormq/cli/internal/ui"
	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
)

// eventsInterval is how often events --follow asks for new events.
const eventsInterval = 500 * time.Millisecond

// EventsCommand returns the command "events".
func EventsCommand() *cli.Command {
	return &cli.Command{
		Name: "events", Usage: "show who changed what, and when", ArgsUsage: "[WORD...]",
		Description: `It shows the newest changes that contain all the words, oldest first.
With --json, each change is one line.

Examples:
   mirrormq events deleted orders
   mirrormq events --by alice --since 24h
   mirrormq events --follow`,
		Flags: api.Flags(
			&cli.StringFlag{Name: "vhost", Usage: "only changes in `VHOST`"},
			&cli.StringFlag{Name: "by", Usage: "only changes by `USER`"},
			&cli.DurationFlag{Name: "since", Usage: "only changes within the last `DURATION`", DefaultText: "all"},
			&cli.UintFlag{Name: "limit", Value: 50, Usage: "show at most `N` past changes"},
			&cli.BoolFlag{Name: "follow", Aliases: []string{"f"}, Usage: "go on showing new changes, until Ctrl-C"},
		),
		Action: showEvents,
	}
}

func showEvents(c *cli.Context) error {
	query := url.Values{
		"search": {strings.Join(c.Args().Slice(), " ")}, "vhost": {c.String("vhost")}, "user": {c.String("by")},
		"limit": {fmt.Sprint(c.Uint("limit"))},
	}
	if c.IsSet("since") {
		if c.Duration("since") < time.Second {
			return exit.Usagef("--since takes at least a second, such as 90s or 12h")
		}
		query.Set("seconds", fmt.Sprint(int64(c.Duration("since")/time.Second)))
	}
	var found apitypes.Events
	if err := api.Call(c, http.MethodGet, "events?"+query.Encode(), nil, &found); err != nil {
		return exit.IfNotFound(err, "--api must name a MirrorMQ broker", "this broker keeps no history of changes")
	}
	if err := printEvents(c, found.Items); err != nil {
		return err
	}
	switch {
	case c.Bool("follow"):
		return followEvents(c, query, found.Last)
	case found.More:
		ui.Say(c, "older changes match too: raise --limit")
	case found.Missed > 0:
		ui.Say(c, "the history is bounded, and has forgotten %s", ui.Plural(found.Missed, "older change"))
	case len(found.Items) == 0:
		ui.Say(c, "no such changes")
	}
	return nil
}

// followEvents outlasts an outage. All brokers have the same ids, so any of them can continue.
func followEvents(c *cli.Context, query url.Values, last uint64) error {
	query.Del("seconds")
	query.Set("limit", fmt.Sprint(math.MaxInt32))
	hasFailed := false
	for base.Sleep(c.Context, eventsInterval) == nil {
		query.Set("after", fmt.Sprint(last))
		var found apitypes.Events
		err := api.Call(c, http.MethodGet, "events?"+query.Encode(), nil, &found)
		if err != nil && !hasFailed && c.Context.Err() == nil {
			fmt.Fprintf(c.App.ErrWriter, "%s\nasking again until a broker answers\n", ui.Visible(exit.Classify(err).Error()))
		}
		hasFailed = err != nil
		if found.Missed > 0 {
			fmt.Fprintf(c.App.ErrWriter, "gap: the history has already forgotten %s\n", ui.Plural(found.Missed, "change"))
		}
		if err := printEvents(c, found.Items); err != nil {
			return err
		}
		last = max(last, found.Last)
	}
	return nil
}

func printEvents(c *cli.Context, newestFirst []apitypes.Event) (err error) {
	for _, e := range slices.Backward(newestFirst) {
		if c.Bool("json") {
			err = json.NewEncoder(ui.Escaping(c.App.Writer)).Encode(e)
		} else {
			_, err = fmt.Fprintln(c.App.Writer, eventLine(&e))
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func eventLine(e *apitypes.Event) string {
	line := fmt.Sprintf("%s  %-18s %s", e.Time.Local().Format(time.DateTime), e.Kind, ui.PrintableName(cmp.Or(e.Name, "-")))
	if e.Vhost != "" {
		line += " in " + ui.PrintableName(e.Vhost)
	}
	if e.User != "" {
		line += " by " + ui.PrintableName(e.User)
	}
	if e.Address != "" {
		line += " from " + e.Address
	}
	return ui.VisibleCell(strings.TrimSpace(fmt.Sprintf("%s (%s, %s)  %s", line, e.Via, e.Node, e.Details)))
}
