package apicommands

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/urfave/cli/v2"

	"github.com/mirrormq/mirrormq/cli/internal/api"
	"github.com/mirrormq/mirrormq/cli/internal/cmdline"
	"github.com/mirrormq/mirrormq/cli/internal/exit"
	"github.com/mirrormq/mirrormq/cli/internal/ui"
	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/model/traces"
)

const (
	// A live trace ends liveSeconds after its follower has last extended it.
	liveSeconds, liveKeepSeconds, liveBytes = 60, 600, 64 << 20
	extendInterval                          = 15 * time.Second
	storiesInterval                         = 500 * time.Millisecond
	// A follower prints up to maxFollowed stories in each round.
	storiesPerRequest, maxFollowed = 100, 500
)

func traceSearchFlags(more ...cli.Flag) []cli.Flag {
	const kinds = "published, unroutable, refused, delivered, acked, requeued, rejected, withheld, dead-lettered, moved or discarded"
	return traceFilterFlags(append([]cli.Flag{
		&cli.StringFlag{Name: "step", Usage: "only messages with a step of this `KIND`: " + kinds},
		&cli.StringFlag{Name: "queue", Usage: "only messages with a step in this `QUEUE`"},
	}, more...)...)
}

func traceFindCommand() *cli.Command {
	return &cli.Command{
		Name: "find", Usage: "print the stories of messages that a trace has recorded", ArgsUsage: "NAME",
		Description: `Examples:
   mirrormq trace find orders --id order-1017
   mirrormq trace find orders --step dead-lettered --since 2d
   mirrormq trace find orders --step unroutable --json`,
		Flags: traceSearchFlags(
			&cli.DurationFlag{Name: "since", Usage: "only steps that are younger than this `DURATION`", DefaultText: "none"},
			&cli.DurationFlag{Name: "until", Usage: "only steps that are older than this `DURATION`", DefaultText: "none"},
			&cli.IntFlag{Name: "count", Aliases: []string{"n"}, Value: 20, Usage: "the newest `N` messages"}),
		Action: cmdline.WithArgument(traceArgument, findStories),
	}
}

func traceFollowCommand() *cli.Command {
	return &cli.Command{
		Name: "follow", Usage: "print the stories of messages as they happen", ArgsUsage: "[NAME]",
		Description: `Without a name, this starts a trace that ends with the command.
With --json, each line is a whole story or a gap. A story is printed again when it goes on.

Examples:
   mirrormq trace follow --key 'order.#'
   mirrormq trace follow --header customer=17 --bodies
   mirrormq trace follow --step unroutable`,
		Flags: traceSearchFlags(traceBodiesFlag()), Action: followTrace,
	}
}

func traceQuery(c *cli.Context, f apitypes.TraceFilter) url.Values {
	return url.Values{
		"message_id": {f.MessageID}, "any_id": {strconv.FormatBool(f.AnyID)}, "header": {f.Header}, "value": {f.Value}, "routing_key": {f.RoutingKey},
		"step": {strings.ReplaceAll(cmdline.Keyword(c, "step"), "-", "_")}, "queue": {c.String("queue")},
	}
}

// searchTrace asks for one page after the other, until it has count stories or all of them.
func searchTrace(c *cli.Context, name string, query url.Values, count int) (all apitypes.Stories, err error) {
	defer query.Del("before")
	for {
		var page apitypes.Stories
		query.Set("count", fmt.Sprint(min(count-len(all.Stories), storiesPerRequest)))
		if err := callTrace(c, name, http.MethodGet, "/stories?"+query.Encode(), nil, &page); err != nil {
			return all, err
		}
		if query.Has("before") {
			all.Stories, all.Before = append(all.Stories, page.Stories...), page.Before
		} else {
			all = page
		}
		if all.Before == nil || len(all.Stories) >= count {
			return all, nil
		}
		query.Set("before", fmt.Sprint(*all.Before))
	}
}

func findStories(c *cli.Context, name string) error {
	if c.Int("count") < 1 {
		return exit.Usagef("--count %d: must be at least 1", c.Int("count"))
	}
	query := traceQuery(c, traceFilter(c))
	for _, flag := range []string{"since", "until"} {
		if c.IsSet(flag) {
			query.Set(flag, fmt.Sprint(max(time.Now().Add(-c.Duration(flag)).UnixMilli(), 1)))
		}
	}
	found, err := searchTrace(c, name, query, c.Int("count"))
	if err != nil {
		return err
	}
	if c.Bool("json") {
		return ui.PrintJSON(c.App.Writer, found)
	}
	if found.Before != nil {
		defer ui.Say(c, "there may be older ones; raise --count to see them")
	}
	if len(found.Stories) == 0 {
		ui.Say(c, "no message matches, of those that you may read; the trace holds %s, and has removed %s older ones",
			ui.Plural(found.Steps, "step"), ui.Thousands(found.Removed))
	}
	if len(found.Stories) == 0 && query.Get("queue") != "" {
		ui.Say(c, "a trace records only %d queues of a route; if the message went to more, search without --queue", traces.MaxNames)
	}
	if len(found.Stories) > 0 && len(found.Gaps) > 0 { // Each story shows its own.
		defer ui.Say(c, "the trace has %s, so it may lack other messages; --json lists them", ui.Plural(len(found.Gaps), "gap"))
		found.Gaps = nil
	}
	return printStories(c, found, 0)
}

func followTrace(c *cli.Context) error {
	if c.Args().Present() {
		return cmdline.WithArgument(traceArgument, followKeptTrace)(c)
	}
	name := fmt.Sprintf("live-%08x", uint32(base.RandomID()))
	request := apitypes.TraceRequest{
		TraceFilter: traceFilter(c), Bodies: c.Bool("bodies"), ForSeconds: liveSeconds, KeepSeconds: liveKeepSeconds, MaxBytes: liveBytes,
	}
	if err := callTrace(c, name, http.MethodPut, "", request, nil); err != nil {
		return err
	}
	defer func() {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(c.Context), 3*time.Second)
		defer cancel()
		_ = api.TryEach(ctx, c, func(ctx context.Context, a *api.Client) error { // Otherwise the trace ends by itself.
			return a.Do(ctx, http.MethodDelete, tracePath(c, name), nil, nil)
		})
	}()
	f := follower{name: name, query: traceQuery(c, apitypes.TraceFilter{}), extended: time.Now()}
	return f.run(c)
}

func followKeptTrace(c *cli.Context, name string) error {
	if c.Bool("bodies") {
		return exit.Usagef("--bodies can't change a trace that exists: leave out the name")
	}
	now, err := searchTrace(c, name, url.Values{"recent": {"true"}}, 1)
	if err != nil {
		return err
	}
	f := follower{name: name, query: traceQuery(c, traceFilter(c)), from: now.End}
	return f.run(c)
}

// follower prints the new steps of a trace.
type follower struct {
	name     string
	query    url.Values
	from     uint64              // the position of the first new step
	extended time.Time           // zero unless the trace is the follower's own
	gaps     []apitypes.TraceGap // of the last round
}

func (f *follower) run(c *cli.Context) error {
	ui.Say(c, "following trace %q; press Ctrl-C to stop", f.name)
	for {
		running, err := f.round(c)
		if err == nil && !running {
			ui.Say(c, "the trace has ended")
			return nil
		}
		if err != nil && c.Context.Err() == nil {
			return err
		}
		if base.Sleep(c.Context, storiesInterval) != nil {
			return nil
		}
	}
}

func (f *follower) round(c *cli.Context) (running bool, err error) {
	if !f.extended.IsZero() && time.Since(f.extended) > extendInterval {
		f.extended = time.Now()
		_ = callTrace(c, f.name, http.MethodPost, "/extend", nil, nil) // The search shows whether the trace still runs.
	}
	f.query.Set("from", fmt.Sprint(f.from))
	found, err := searchTrace(c, f.name, f.query, maxFollowed)
	if err != nil {
		return false, err
	}
	gaps := slices.Clone(found.Gaps)
	found.Gaps = slices.DeleteFunc(found.Gaps, func(g apitypes.TraceGap) bool { return slices.Contains(f.gaps, g) })
	if found.Before != nil || found.Removed > f.from {
		found.Gaps = append(found.Gaps, apitypes.TraceGap{Text: "Too many messages match, so only the newest are printed."})
	}
	err = printStories(c, found, f.from)
	f.from, f.gaps = found.End, gaps
	return found.Running, err
}

// printStories prints the stories, oldest first, and then the gaps. It leaves out the start of a story if that
// lies before the given position.
func printStories(c *cli.Context, found apitypes.Stories, from uint64) error {
	var out strings.Builder
	lines := json.NewEncoder(&out) // Neither these types nor this writer can fail.
	for _, story := range slices.Backward(found.Stories) {
		if c.Bool("json") {
			_ = lines.Encode(story)
		} else {
			writeStory(&out, story, from)
		}
	}
	for _, gap := range found.Gaps {
		if c.Bool("json") {
			_ = lines.Encode(map[string]any{"gap": gap})
		} else {
			fmt.Fprintln(&out, ui.VisibleCell(gapLine(gap)))
		}
	}
	_, err := io.WriteString(c.App.Writer, out.String())
	return err
}

func gapLine(gap apitypes.TraceGap) string {
	if gap.Time.IsZero() {
		return "Gap: " + gap.Text
	}
	return fmt.Sprintf("Gap before %s: %s", gap.Time.Local().Format(time.DateTime), gap.Text)
}

func writeStory(out *strings.Builder, story apitypes.Story, from uint64) {
	line := func(format string, args ...any) { fmt.Fprintln(out, ui.VisibleCell(fmt.Sprintf(format, args...))) }
	title := fmt.Sprintf("Message %q", story.MessageID)
	if story.MessageID == "" {
		title = "A message without an id"
	}
	known := max(slices.IndexFunc(story.Steps, func(s apitypes.StoryStep) bool { return s.Position >= from }), 0)
	if known > 0 {
		title += " (continued)"
		story.Headers, story.Payload = nil, ""
	}
	line("%s, key %q, %s", title, story.RoutingKey, ui.Plural(story.Size, "byte"))
	if known == 0 && story.CorrelationID != "" {
		line("  correlation id: %s", story.CorrelationID)
	}
	for name, value := range base.InKeyOrder(story.Headers) {
		line("  header %s: %s", name, value)
	}
	if story.Payload != "" {
		line("  body (%s): %s", story.Encoding, ui.Cut(story.Payload, 1000))
	}
	for _, step := range story.Steps[known:] {
		line("  %s  %s  %s", step.Time.Local().Format("Jan _2 15:04:05.000"), step.Broker, step.Text)
	}
	for _, gap := range story.Gaps {
		line("  %s", gapLine(gap))
	}
	for _, note := range story.Notes {
		line("  %s", note)
	}
	line("")
}
