package apicommands

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"strings"

	amqp091 "github.com/rabbitmq/amqp091-go"
	"github.com/urfave/cli/v2"

	"github.com/mirrormq/mirrormq/cli/internal/api"
	"github.com/mirrormq/mirrormq/cli/internal/argflags"
	"github.com/mirrormq/mirrormq/cli/internal/cmdline"
	"github.com/mirrormq/mirrormq/cli/internal/consent"
	"github.com/mirrormq/mirrormq/cli/internal/exit"
	"github.com/mirrormq/mirrormq/cli/internal/precedence"
	"github.com/mirrormq/mirrormq/cli/internal/ui"
	"github.com/mirrormq/mirrormq/internal/model/catalogue"
	"github.com/mirrormq/mirrormq/internal/text/pattern"
)

func policySetCommand() *cli.Command {
	return &cli.Command{
		Name: "set", Usage: "create a policy, or replace all of its settings", ArgsUsage: "NAME PATTERN",
		Description: `The policy applies at once to the queues or exchanges whose names match the
regular expression PATTERN. If several policies match, only the one with the
highest priority applies. An operator policy adds its limits on top. If queues would
lose messages by it, the command says how many, and asks. A policy
can't raise a limit that a queue has declared: the command names such queues,
and mirrormq queue set can.

Examples:
   mirrormq policy set short-lived '^tmp\.' --ttl 1m --expires 1h
   mirrormq policy set orders '^orders$' --dead-letter dlx --priority 1
   mirrormq policy set unrouted '^events$' --alternate unrouted
   mirrormq policy set cap '.*' --operator --max-length-bytes 1GiB`,
		Flags: api.Flags(append([]cli.Flag{
			policyVhostFlag(), consent.YesFlag(),
			&cli.StringFlag{Name: "apply-to", Usage: "apply to `OBJECTS`: queues, exchanges, all, classic_queues, quorum_queues or streams (default: those that take the settings)"},
			&cli.Int64Flag{Name: "priority", Usage: "win over matching policies with a priority below `N`"},
			&cli.BoolFlag{Name: "operator", Usage: "set an operator policy, which only administrators can change"},
		}, argflags.Policy.Flags()...)...),
		Action: func(c *cli.Context) error {
			p, err := wantedPolicy(c)
			if err != nil {
				return err
			}
			body, err := json.Marshal(p)
			if err != nil {
				return err
			}
			if err := consent.Before(c, http.MethodPut, p.path(), body); err != nil {
				return err
			}
			return api.With(c, func(ctx context.Context, a *api.Client) error { return policySet(ctx, c, a, &p) })
		},
	}
}

// wantedPolicy reads the command line of "policy set".
func wantedPolicy(c *cli.Context) (p policy, err error) {
	args, err := cmdline.Positional(c, "a policy's name", "a pattern")
	if err != nil {
		return p, err
	}
	p = namedPolicy(c, args[0])
	if err := p.checkNames(); err != nil {
		return p, err
	}
	if p.Pattern = args[1]; p.Pattern == "" { // An unset shell variable must not select every queue.
		return p, exit.Usagef("the pattern is empty; write '.*' to match every name")
	}
	definition, err := p.kind().Read(c)
	if err != nil {
		return p, err
	}
	if len(definition) == 0 {
		return p, exit.Usagef("a policy needs at least one setting, such as --ttl 1m or --max-length 10000")
	}
	p.Priority, p.ApplyTo = c.Int64("priority"), objectsOf(definition)
	if c.IsSet("apply-to") {
		p.ApplyTo = strings.ReplaceAll(cmdline.Keyword(c, "apply-to"), "-", "_")
	}
	if err := cmdline.OneOf("apply-to", p.ApplyTo, "queues", "exchanges", "all", "classic_queues", "quorum_queues", "streams"); err != nil {
		return p, err
	}
	if err := checkObjects(definition, p.ApplyTo); err != nil {
		return p, err
	}
	p.Definition, err = argflags.PolicyJSON(definition)
	return p, err
}

// checkObjects refuses a setting that none of the objects of --apply-to takes. The broker would store it, and ignore it.
func checkObjects(definition amqp091.Table, applyTo string) error {
	object := catalogue.Queue
	if applyTo == "exchanges" {
		object = catalogue.Exchange
	}
	for _, key := range slices.Sorted(maps.Keys(definition)) {
		if a := catalogue.OfPolicyKey(key); a != nil && a.Flag != "" && applyTo != "all" && !slices.Contains(a.Of, object) {
			return exit.Usagef("--%s is only for %ss, and can't be combined with --apply-to %s", a.Flag, a.Of[0], applyTo)
		}
	}
	return nil
}

// objectsOf returns the default of --apply-to. RabbitMQ's default, "all", was turned down: a policy
// for queues would then displace the policy of an exchange with a matching name.
func objectsOf(definition amqp091.Table) string {
	objects := map[string]bool{}
	for key := range definition {
		a := catalogue.OfPolicyKey(key)
		if a == nil || (a.Name == "" && len(a.Of) > 1) { // Federation is for both; deduplication only for queues.
			return "all"
		}
		objects[a.Of[0]] = true
	}
	switch {
	case len(objects) > 1:
		return "all"
	case objects[catalogue.Exchange]:
		return "exchanges"
	}
	return "queues"
}

func policySet(ctx context.Context, c *cli.Context, a *api.Client, p *policy) error {
	var old policy
	if err := a.Get(ctx, p.path(), &old); err != nil && !exit.IsNotFound(err) {
		return err
	}
	if err := a.Do(ctx, http.MethodPut, p.path(), p, nil); err != nil {
		if f := exit.Classify(err); f.Code == exit.Usage {
			return exit.Usagef("the broker refused the %s: %s", p.kind(), withoutValidationHeading(f))
		}
		return noSuchVhost(p.Vhost, err)
	}
	ui.WarnOfBlanks(c, p.Name)
	done := fmt.Sprintf("%s %q was created", p.kind(), p.Name)
	if old.Name != "" {
		done = fmt.Sprintf("%s %q was replaced", p.kind(), p.Name)
		if dropped := droppedSettings(&old, p); dropped != "" {
			done += ", and no longer has " + dropped
		}
	}
	set := precedence.Policy{Vhost: p.Vhost, Name: p.Name, Pattern: p.Pattern, Operator: p.Operator, Definition: p.Definition}
	precedence.AwaitMirroring(ctx, a, set)
	defer warnOfOverruling(ctx, c, a, set, p.kind())
	result := policyResult{policy: *p, Queues: []string{}, Exchanges: []string{}}
	if err := result.findObjects(ctx, a); err != nil { // The policy is set, so the command has not failed.
		ui.Say(c, "warning: cannot list the objects that the %s applies to: %v", p.kind(), err)
		return ui.Report(c, p, "%s", done)
	}
	if err := ui.Report(c, result, "%s; it applies to %s", done, result.objects()); err != nil {
		return err
	}
	for _, reason := range slices.Sorted(maps.Keys(result.missed)) {
		ui.Say(c, "it does not apply to %s: %s", firstFew(result.missed[reason]), reason)
	}
	return nil
}

// warnOfOverruling names the queues and exchanges that keep other values than the policy sets.
func warnOfOverruling(ctx context.Context, c *cli.Context, a *api.Client, p precedence.Policy, kind argflags.Target) {
	lines, err := precedence.Warnings(ctx, a, p)
	if err != nil {
		ui.Say(c, "warning: cannot tell whether arguments overrule the %s: %v", kind, err)
	}
	for _, line := range lines {
		ui.Say(c, "warning: %s", line)
	}
}

// droppedSettings returns, as flags, the settings that only the old policy has.
func droppedSettings(old, p *policy) string {
	dropped, _ := argflags.ParseObject(string(old.Definition))
	kept, _ := argflags.ParseObject(string(p.Definition))
	maps.DeleteFunc(dropped, func(key string, _ any) bool { return kept[key] != nil })
	return ui.ShellLine(argflags.PolicyWords(dropped))
}

// policyResult is a policy that was set, with the names of the objects that it applies to.
type policyResult struct {
	policy
	Queues    []string `json:"queues"`
	Exchanges []string `json:"exchanges"`

	missed map[string][]string // the objects that match the pattern but lack the policy, by the reason
}

// governed is a queue or an exchange with the names of its policies.
type governed struct {
	Name   string `json:"name"`
	Type   string `json:"type"`
	Policy string `json:"policy"`
	// Operator is null or a name. RabbitMQ omits the field, unless it comes from its statistics.
	Operator json.RawMessage `json:"operator_policy"`
}

// maxPatternSteps bounds the work of matching a pattern here. The broker has its own bound.
const maxPatternSteps = 1 << 16

// findObjects asks the broker which objects have the policy.
func (r *policyResult) findObjects(ctx context.Context, a *api.Client) error {
	r.missed = map[string][]string{}
	matcher, unreadable := pattern.NewMatcher(r.Pattern, maxPatternSteps) // RabbitMQ's patterns can do more.
	for _, of := range []struct {
		noun  string
		names *[]string
	}{{"queue", &r.Queues}, {"exchange", &r.Exchanges}} {
		if (r.ApplyTo != "all" && (r.ApplyTo == "exchanges") != (of.noun == "exchange")) || (r.Operator && of.noun == "exchange") {
			continue
		}
		var list []governed
		// RabbitMQ's statistics are seconds old. Without them, it reports the current policies.
		if err := a.Get(ctx, of.noun+"s/"+url.PathEscape(r.Vhost)+"?disable_stats=true&columns=name,type,policy,operator_policy", &list); err != nil {
			return err
		}
		for _, o := range list {
			if r.Operator {
				if o.Policy = ""; json.Unmarshal(o.Operator, &o.Policy) != nil {
					return errors.New("the broker doesn't report them at once")
				}
			}
			switch {
			case o.Policy == r.Name:
				*of.names = append(*of.names, o.Name)
			case unreadable == nil && o.Name != "" && matcher.Match(o.Name):
				if reason := r.whyNot(of.noun, o); reason != "" {
					r.missed[reason] = append(r.missed[reason], o.Name)
				}
			}
		}
	}
	return nil
}

// whyNot says why an object with a matching name lacks the policy. It returns "" if the user has asked
// for that with --apply-to.
func (r *policyResult) whyNot(noun string, o governed) string {
	if only, is := strings.CutSuffix(r.ApplyTo, "_queues"); (is && only != o.Type) || (r.ApplyTo == "streams" && o.Type != "stream") {
		return ""
	}
	definition, _ := argflags.ParseObject(string(r.Definition))
	for _, key := range slices.Sorted(maps.Keys(definition)) {
		a := catalogue.OfPolicyKey(key)
		switch {
		case noun != "queue" || a == nil:
		case len(a.Types) > 0 && !slices.Contains(a.Types, o.Type):
			return fmt.Sprintf("%s is only for %s queues", key, strings.Join(a.Types, " and "))
		case a.In(o.Type) == catalogue.Declared:
			return fmt.Sprintf("a %s takes %s only as an argument of its declaration", o.Type, key)
		}
	}
	if o.Policy != "" {
		return fmt.Sprintf("the %s %q wins; see --priority", r.kind(), o.Policy)
	}
	return ""
}

// objects describes the queues and exchanges that have the policy.
func (r *policyResult) objects() string {
	var parts []string
	if len(r.Queues) > 0 {
		parts = append(parts, ui.Plural(len(r.Queues), "queue")+" ("+firstFew(r.Queues)+")")
	}
	if len(r.Exchanges) > 0 {
		parts = append(parts, ui.Plural(len(r.Exchanges), "exchange")+" ("+firstFew(r.Exchanges)+")")
	}
	switch {
	case parts == nil && len(r.missed) > 0:
		return "nothing"
	case parts == nil:
		return "nothing yet"
	}
	return strings.Join(parts, " and ")
}

// firstFew lists the first five names.
func firstFew(names []string) string {
	var shown []string
	for _, name := range names[:min(len(names), 5)] {
		shown = append(shown, ui.PrintableName(cmp.Or(name, "(default)")))
	}
	if more := len(names) - len(shown); more > 0 {
		return strings.Join(shown, ", ") + " and " + ui.Thousands(more) + " more"
	}
	return strings.Join(shown, ", ")
}
