package apicommands

import (
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"time"

	"github.com/urfave/cli/v2"

	"github.com/mirrormq/mirrormq/cli/internal/api"
	"github.com/mirrormq/mirrormq/cli/internal/cmdline"
	"github.com/mirrormq/mirrormq/cli/internal/consent"
	"github.com/mirrormq/mirrormq/cli/internal/exit"
	"github.com/mirrormq/mirrormq/cli/internal/ui"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
)

const delayedHint = "see mirrormq queue list"

// DelayedCommand returns the command "delayed".
func DelayedCommand() *cli.Command {
	flags := func(more ...cli.Flag) []cli.Flag {
		return api.SlowFlags(changeTime, append(more,
			&cli.StringFlag{Name: "vhost", Value: "/", Usage: "the queue's `VHOST`"},
			&cli.StringFlag{Name: "match", Usage: "only messages with this `TEXT` in their body, header values, text properties, routing key or exchange"},
		)...)
	}
	ending := func(verb, done, usage string, more ...cli.Flag) *cli.Command {
		return &cli.Command{
			Name: verb, Usage: usage, ArgsUsage: "QUEUE",
			Description: "Examples:\n   mirrormq delayed " + verb + " reminders --match order-17\n   mirrormq delayed " + verb + " reminders --all",
			Flags: flags(append(more,
				&cli.StringSliceFlag{Name: "id", Usage: "the message with this `ID` from the list; can be repeated"},
				&cli.BoolFlag{Name: "all", Usage: "all delayed messages of the queue"},
			)...),
			Action: cmdline.WithArgument("a queue", func(c *cli.Context, queue string) error {
				return endDelays(c, queue, verb, done)
			}),
		}
	}
	return &cli.Command{Name: "delayed", Usage: "manage delayed messages: list, cancel, release", Subcommands: []*cli.Command{
		{
			Name: "list", Usage: "list the messages that wait for their time or for a retry", ArgsUsage: "QUEUE",
			Description: "Examples:\n   mirrormq delayed list reminders\n   mirrormq delayed list reminders --match order-17 --json",
			Flags:       flags(&cli.IntFlag{Name: "count", Aliases: []string{"n"}, Value: 50, Usage: "at most `N` messages"}),
			Action:      cmdline.WithArgument("a queue", listDelayed),
		},
		ending("cancel", "cancelled", "delete delayed messages", consent.YesFlag()),
		ending("release", "released", "make delayed messages ready now"),
	}}
}

func noSuchQueue(c *cli.Context, err error) error {
	return exit.IfNotFound(err, delayedHint, "there is no queue %q in vhost %q", c.Args().First(), c.String("vhost"))
}

// fetchDelayed returns the first delayed messages that fit --match, and reports whether there may be more.
func fetchDelayed(c *cli.Context, queue string, count int) (_ []apitypes.BrowsedMessage, more bool, _ error) {
	path := api.QueuePath(c.String("vhost"), queue) + "/delayed?"
	list, next := []apitypes.BrowsedMessage{}, new(string)
	for next != nil && len(list) < count {
		var page apitypes.Browsed
		query := url.Values{"match": {c.String("match")}, "after": {*next}, "count": {strconv.Itoa(min(count-len(list), 1000))}}
		if err := api.Call(c, http.MethodGet, path+query.Encode(), nil, &page); err != nil {
			return nil, false, noSuchQueue(c, err)
		}
		list, next = append(list, page.Messages...), page.Next
	}
	return list, next != nil, nil
}

// maxCounted bounds the messages that confirmCancel fetches to count them.
const maxCounted = 1000

// confirmCancel asks with the number of the messages that --all or --match selects.
func confirmCancel(c *cli.Context, queue string) error {
	list, more, err := fetchDelayed(c, queue, maxCounted)
	if err != nil || len(list) == 0 {
		return err
	}
	messages := ui.Plural(len(list), "delayed message")
	if more {
		messages = "at least " + messages
	}
	return consent.Confirm(c, "Delete %s of queue %q? [y/N] ", messages, queue)
}

func listDelayed(c *cli.Context, queue string) error {
	count := c.Int("count")
	if count < 1 {
		return exit.Usagef("--count %d: must be at least 1", count)
	}
	list, more, err := fetchDelayed(c, queue, count)
	if err != nil {
		return err
	}
	if more {
		defer ui.Say(c, "there may be more; raise --count to see them")
	}
	header := []string{"ID", "DUE-IN", "ROUTING-KEY", "BODY"}
	return printList(c, list, "no delayed messages", header, func(m apitypes.BrowsedMessage) []string {
		if m.Encoding != "string" {
			m.Payload = "(binary)"
		}
		return []string{m.ID, dueCell(uint64(m.Due)), ui.PrintableName(m.RoutingKey), ui.Cut(ui.VisibleCell(m.Payload), 40)}
	})
}

// endDelays cancels or releases messages, with one request for each batch.
func endDelays(c *cli.Context, queue, verb, done string) error {
	path := api.QueuePath(c.String("vhost"), queue) + "/delayed/" + verb
	request := apitypes.DelayedRequest{IDs: c.StringSlice("id"), Match: c.String("match"), All: c.Bool("all")}
	if slices.Contains(request.IDs, "") {
		return exit.Usagef("--id is empty: take an id from mirrormq delayed list")
	}
	if !request.SelectsOneWay() {
		return exit.Usagef("choose the messages with exactly one of --id, --match and --all")
	}
	var err error
	if verb == "release" {
		err = checkTargetsAreSafe(c, queue)
	} else if len(request.IDs) == 0 && consent.WouldAsk(c) {
		err = confirmCancel(c, queue)
	}
	if err != nil {
		return err
	}
	var total uint64
	var limits string // of a queue that has no room
	for more := true; more; {
		var part apitypes.DelaysEnded
		if err := api.CallPatiently(c, time.Now(), http.MethodPost, path, &request, &part); err != nil {
			if total > 0 {
				ui.Say(c, "%s %s so far", ui.Plural(total, "message"), done)
			}
			return noSuchQueue(c, err)
		}
		total += part.Messages
		limits, more = part.Full, part.Next != nil
		if more {
			request.After, request.Until = *part.Next, part.Until
		}
	}
	if err := ui.Report(c, map[string]uint64{"messages": total}, "%s %s", ui.Plural(total, "message"), done); err != nil {
		return err
	}
	if limits != "" {
		return exit.Errorf(exit.Undelivered, "make room or raise the limit, and run the command again",
			"queue %q has %s, and no room for more; the other messages stay delayed", queue, limits)
	}
	if ids := slices.Compact(slices.Sorted(slices.Values(request.IDs))); total < uint64(len(ids)) {
		return exit.Errorf(exit.NotFound, "", "%d of the messages were no longer delayed", uint64(len(ids))-total)
	}
	return nil
}
