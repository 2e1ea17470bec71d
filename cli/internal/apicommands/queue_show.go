package apicommands

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/urfave/cli/v2"

	"github.com/mirrormq/mirrormq/cli/internal/api"
	"github.com/mirrormq/mirrormq/cli/internal/exit"
	"github.com/mirrormq/mirrormq/cli/internal/precedence"
	"github.com/mirrormq/mirrormq/cli/internal/ui"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/model/figures"
	"github.com/mirrormq/mirrormq/internal/text/bytesize"
)

// QueueShowCommand returns the command "queue show".
func QueueShowCommand() *cli.Command {
	return &cli.Command{
		Name:      "show",
		Usage:     "show one queue, and what became of its messages",
		ArgsUsage: "QUEUE",
		Description: `The counts of removed messages begin at 0 when the whole cluster restarts.

Examples:
   mirrormq queue show orders
   mirrormq queue show orders --vhost shop --json`,
		Flags:  api.Flags(queueVhostFlag()),
		Action: nameAction("a queue", showQueue),
	}
}

func showQueue(ctx context.Context, c *cli.Context, a *api.Client, name string) error {
	if name == "" {
		return exit.Usagef("the queue's name is empty")
	}
	vhost := cmp.Or(c.String("vhost"), "/")
	var raw json.RawMessage
	if err := a.Get(ctx, api.QueuePath(vhost, name), &raw); err != nil {
		return queueNotFound(vhost, name, err)
	}
	if c.Bool("json") {
		return ui.PrintJSON(c.App.Writer, raw)
	}
	var q shownQueue
	if err := api.Decode(raw, &q); err != nil {
		return err
	}
	out := &ui.Lines{W: c.App.Writer}
	q.printState(out)
	q.printInForce(out)
	q.printCounts(out)
	q.printAttention(out)
	return out.Err
}

// shownQueue is a queue from the API. Its fields replace those of apitypes.Queue.
type shownQueue struct {
	apitypes.Queue
	Removed *figures.Removed `json:"messages_removed"` // nil from RabbitMQ
	// The settings keep their JSON, which shows large numbers exactly.
	Arguments map[string]json.RawMessage `json:"arguments"`
	Effective map[string]json.RawMessage `json:"effective_policy_definition"`
	InForce   map[string]shownSetting    `json:"settings_in_force"`
}

// shownSetting is an apitypes.Setting whose value keeps its JSON.
type shownSetting struct {
	Value json.RawMessage `json:"value"`
	From  string          `json:"from"`
}

func (q *shownQueue) printState(out *ui.Lines) {
	rows := [][]string{
		{"vhost", ui.PrintableName(q.Vhost)},
		{"type", q.Type},
		{"state", stateCell(&q.Queue)},
		{"leader", leaderCell(&q.Queue)},
		{"consumers", counted(&q.Queue, fmt.Sprint(q.Consumers))},
		{"ready", counted(&q.Queue, ui.Thousands(q.Ready))},
		{"unacked", counted(&q.Queue, ui.Thousands(q.Unacked))},
		{"delayed", counted(&q.Queue, ui.Thousands(q.Delayed))},
		{"size", counted(&q.Queue, bytesize.Format(int64(q.Bytes)))},
		{"published", ui.Thousands(q.Stats().Publish.Total)},
	}
	for _, text := range []string{q.AckQuorum, q.AckQuorumNote, q.AckQuorumShortage} {
		if text != "" {
			rows = append(rows, []string{textIf(text == q.AckQuorum, "ack quorum"), text})
		}
	}
	if q.InMemory {
		rows = append(rows, []string{"stored", "in one broker's memory, without replicas"})
	}
	if q.QueueStream != nil {
		rows = append(rows, []string{"first offset", fmt.Sprint(q.First)}, []string{"next offset", fmt.Sprint(q.Next)}, []string{"segments", ui.Thousands(q.Segments)})
	}
	settings := func(title string, table map[string]json.RawMessage) {
		for _, key := range slices.Sorted(maps.Keys(table)) {
			rows = append(rows, []string{title, ui.PrintableName(key) + " = " + string(table[key]) + q.overruled(key)})
		}
	}
	settings("argument", q.Arguments)
	if q.Policy != nil {
		rows = append(rows, []string{"policy", ui.PrintableName(*q.Policy)})
	}
	if q.Operator != nil {
		rows = append(rows, []string{"operator policy", ui.PrintableName(*q.Operator)})
	}
	settings("by policy", q.Effective)
	out.Table([]string{"queue", ui.PrintableName(q.Name)}, rows)
}

func (q *shownQueue) printInForce(out *ui.Lines) {
	var rows [][]string
	for _, key := range slices.Sorted(maps.Keys(q.InForce)) {
		value := string(q.InForce[key].Value)
		if value == "null" {
			value = "off"
		}
		rows = append(rows, []string{key, value, spaced(q.InForce[key].From)})
	}
	if rows != nil {
		out.Line("")
		out.Table([]string{"IN FORCE", "VALUE", "FROM"}, rows)
	}
}

// overruled returns a remark if an argument, or a policy's key, loses against an override, or against a different
// value from the other source.
func (q *shownQueue) overruled(name string) string {
	key, isArgument := strings.CutPrefix(name, "x-")
	if q.Overrides[key] != nil {
		return " (overridden)"
	}
	own, set := string(q.Arguments["x-"+key]), string(q.Effective[key])
	if own == "" || own == "null" || set == "" || own == set {
		return ""
	}
	policyWins := precedence.PolicyWins(q.Type, key, own, set)
	if key == "overflow" { // A policy of an older release may still lose.
		policyWins = q.OverflowByPolicy
	}
	switch {
	case policyWins && isArgument:
		return " (overruled by a policy)"
	case !policyWins && !isArgument:
		return " (overruled by the argument)"
	}
	return ""
}

func (q *shownQueue) printCounts(out *ui.Lines) {
	out.Line("")
	if q.Removed == nil {
		out.Line("This broker is too old to count removed messages by their reasons.")
		return
	}
	var rows [][]string
	for why, n := range q.Removed {
		bound := textIf(figures.Removal(why) == figures.Damaged && q.DamagedAtLeast, "at least ")
		rows = append(rows, []string{spaced(figures.Removal(why).String()), bound + ui.Thousands(n)})
	}
	out.Table([]string{"REMOVED", "MESSAGES"}, rows)
	rows = [][]string{{"delivered to a queue", ui.Thousands(q.DeadLettered)}}
	for cause, n := range q.Discarded {
		if n > 0 {
			rows = append(rows, []string{"discarded: " + figures.Discard(cause).Explanation(), ui.Thousands(n)})
		}
	}
	if q.DeadLettered > 0 || len(rows) > 1 {
		out.Line("")
		out.Table([]string{"DEAD LETTERS", "MESSAGES"}, rows)
	}
}

func (q *shownQueue) printAttention(out *ui.Lines) {
	var findings []apitypes.Attention
	if q.AttentionDetails != nil {
		findings = *q.AttentionDetails
	}
	// The findings come from samples, so they lag behind a new policy or a pause.
	if q.NotMirrored && findingFor(findings, apitypes.ReasonNotMirrored) == nil {
		findings = append(findings, apitypes.Attention{Reason: apitypes.ReasonNotMirrored, Advice: apitypes.NotMirroredAdvice})
	}
	findings = slices.DeleteFunc(findings, func(a apitypes.Attention) bool { return a.Reason == apitypes.ReasonPaused })
	if q.Paused {
		findings = append(findings, apitypes.Attention{Reason: apitypes.ReasonPaused, Advice: apitypes.PausedAdvice})
	}
	for _, a := range findings {
		reason := spaced(a.Reason)
		if a.Reason == apitypes.ReasonWaitsForRoom {
			reason = "waits for " + awaited(q.WaitsFor.String())
		}
		out.Line("\nNeeds attention: %s", reason)
		for _, sentence := range strings.SplitAfter(a.Advice, ". ") {
			out.Line("  %s", strings.TrimSpace(sentence))
		}
	}
}

// spaced turns a name of the API into words.
func spaced(name string) string { return strings.ReplaceAll(name, "_", " ") }
