package apicommands

import (
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"time"

	"github.com/urfave/cli/v2"

	"github.com/mirrormq/mirrormq/cli/internal/api"
	"github.com/mirrormq/mirrormq/cli/internal/cmdline"
	"github.com/mirrormq/mirrormq/cli/internal/consent"
	"github.com/mirrormq/mirrormq/cli/internal/exit"
	"github.com/mirrormq/mirrormq/cli/internal/ui"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
)

// offsetCommands returns the subcommands of "stream" for stored offsets and for cuts.
func offsetCommands() []*cli.Command {
	flags := func(more ...cli.Flag) []cli.Flag {
		return api.Flags(append(more, &cli.StringFlag{Name: "vhost", Value: "/", Usage: "the stream's `VHOST`"})...)
	}
	return []*cli.Command{{
		Name: "offsets", Usage: "list the offsets that named readers have stored", ArgsUsage: "STREAM",
		Description: `OFFSET is the last handled message. LAG counts the later messages, and MISSED those
that the stream has removed before the reader got them.

Examples:
   mirrormq stream offsets events`,
		Flags: flags(), Action: cmdline.WithArgument("a stream", listOffsets),
	}, {
		Name: "set-offset", Usage: "choose where a named reader continues", ArgsUsage: "STREAM NAME OFFSET",
		Description: `The reader continues after OFFSET. With "first" it reads all messages again, and with
"next" it skips all. With a time, it reads the messages from then on. Stop the reader before.

Examples:
   mirrormq stream set-offset events billing 4711
   mirrormq stream set-offset events billing first
   mirrormq stream set-offset events billing 2026-03-01T14:00:00Z`,
		Flags: flags(), Action: setOffset,
	}, {
		Name: "delete-offset", Usage: "forget a named reader's offset", ArgsUsage: "STREAM NAME",
		Description: "Examples:\n   mirrormq stream delete-offset events billing",
		Flags:       flags(), Action: deleteOffset,
	}, {
		Name: "cut", Usage: "delete a stream's messages before an offset", ArgsUsage: "STREAM OFFSET",
		Description: `The message at OFFSET stays. The command first names the readers that would lose messages.

Examples:
   mirrormq stream cut events 5000 --dry-run
   mirrormq stream cut events 5000`,
		Flags:  flags(consent.YesFlag(), &cli.BoolFlag{Name: "dry-run", Usage: "show the effect, and delete nothing"}),
		Action: cutStream,
	}}
}

// callStream makes a request below the stream that the first argument names.
func callStream(c *cli.Context, method, path string, body, answer any) error {
	const hint = "see mirrormq queue list"
	stream, vhost := c.Args().First(), c.String("vhost")
	err := api.Call(c, method, api.QueuePath(vhost, stream)+path, body, answer)
	return exit.IfNotFound(err, hint, "there is no stream %q in vhost %q", stream, vhost)
}

func listOffsets(c *cli.Context, _ string) error {
	var all apitypes.StoredOffsets
	if err := callStream(c, http.MethodGet, "/offsets", nil, &all); err != nil {
		return err
	}
	return printList(c, all.Offsets, "no stored offsets", []string{"NAME", "OFFSET", "LAG", "MISSED"}, func(o apitypes.StoredOffset) []string {
		lag := ui.Thousands(o.Lag)
		if o.BeyondEnd {
			lag = "beyond-end"
		}
		return []string{ui.PrintableName(o.Name), strconv.FormatInt(o.Offset, 10), lag, ui.Thousands(o.Missed)}
	})
}

func setOffset(c *cli.Context) error {
	args, err := cmdline.Positional(c, "a stream", "a reader's name", "an offset")
	if err != nil {
		return err
	}
	offset, err := strconv.ParseInt(args[2], 10, 64)
	at, notTime := time.Parse(time.RFC3339, args[2])
	if err != nil && notTime != nil && args[2] != "first" && args[2] != "next" {
		return exit.Usagef("offset %q: want a number, first or next, or a time such as 2026-03-01T14:00:00Z", args[2])
	}
	var all apitypes.StoredOffsets
	if err := callStream(c, http.MethodGet, "/offsets", nil, &all); err != nil {
		return err
	}
	switch args[2] {
	case "first":
		offset = int64(all.First) - 1
	case "next":
		offset = int64(all.Next) - 1
	}
	request := apitypes.OffsetRequest{Offset: &offset, StreamID: all.StreamID}
	if notTime == nil {
		request.Offset, request.Time = nil, at
	}
	if err := callStream(c, http.MethodPut, "/offsets?name="+url.QueryEscape(args[1]), request, nil); err != nil {
		return err
	}
	if err := callStream(c, http.MethodGet, "/offsets", nil, &all); err != nil {
		return err
	}
	stored := apitypes.StoredOffset{Name: args[1], Offset: offset}
	for _, o := range all.Offsets {
		if o.Name == stored.Name {
			stored = o
		}
	}
	return ui.Report(c, stored, "reader %q continues at offset %d, with %s to read", stored.Name, stored.Offset+1, ui.Plural(stored.Lag, "message"))
}

func deleteOffset(c *cli.Context) error {
	args, err := cmdline.Positional(c, "a stream", "a reader's name")
	if err != nil {
		return err
	}
	path := api.QueuePath(c.String("vhost"), args[0]) + "/offsets?name=" + url.QueryEscape(args[1])
	if err := api.Call(c, http.MethodDelete, path, nil, nil); err != nil {
		return exit.IfNotFound(err, "see "+ui.CommandLine("stream offsets", c.String("vhost"), args[:1]), "there is no offset of %q in stream %q", args[1], args[0])
	}
	return ui.Report(c, map[string]string{"name": args[1]}, "deleted the offset of reader %q", args[1])
}

func cutStream(c *cli.Context) error {
	args, err := cmdline.Positional(c, "a stream", "an offset")
	if err != nil {
		return err
	}
	offset, err := strconv.ParseInt(args[1], 10, 64)
	if err != nil {
		return exit.Usagef("offset %q: want the number of the first message that stays", args[1])
	}
	request := apitypes.OffsetRequest{Offset: &offset}
	var preview, cut apitypes.StreamCut
	if err := callStream(c, http.MethodPost, "/cut?dry-run=true", request, &preview); err != nil {
		return err
	}
	warnOfCut(c, &preview)
	messages := ui.Plural(preview.Messages, "message")
	if c.Bool("dry-run") {
		return ui.Report(c, preview, "would delete %s; the stream would begin at offset %d", messages, preview.First)
	}
	if err := consent.Confirm(c, "Delete %s of stream %q? [y/N] ", messages, args[0]); err != nil {
		return err
	}
	request.StreamID = preview.StreamID
	if err := callStream(c, http.MethodPost, "/cut", request, &cut); err != nil {
		return err
	}
	return ui.Report(c, cut, "deleted %s; the stream begins at offset %d", ui.Plural(cut.Messages, "message"), cut.First)
}

func warnOfCut(c *cli.Context, cut *apitypes.StreamCut) {
	for _, r := range cut.Readers {
		where := "stored offset"
		if r.Connection != "" {
			where = ui.VisibleCell(r.Connection)
		}
		ui.Say(c, "warning: reader %q (%s) has not read %s of these messages", r.Name, where, ui.Thousands(r.Loses))
	}
	if len(cut.Unanswered) > 0 {
		ui.Say(c, "warning: the readers at %s are unknown, because there was no answer", strings.Join(cut.Unanswered, ", "))
	}
}
