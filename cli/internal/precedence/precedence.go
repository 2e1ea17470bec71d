// Package precedence tells whether a policy's value takes effect beside a declared argument. Commands use
// it so that they neither advise a policy that would lose, nor report one as a plain success.
package precedence

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"net/url"
	"slices"
	"strconv"
	"strings"

	"github.com/mirrormq/mirrormq/cli/internal/api"
	"github.com/mirrormq/mirrormq/cli/internal/ui"
	"github.com/mirrormq/mirrormq/internal/model/catalogue"
)

// PolicyWins reports whether a policy's value for a key applies to a queue of the given type, although the queue
// has declared another value. Numbers are written in digits. It follows topology.Queue.Argument.
func PolicyWins(queueType, key, declared, set string) bool {
	if queueType == "stream" || key == "delayed-retry-type" || key == "ack-quorum" || (key == "overflow" && queueType == "quorum") {
		return true
	}
	m, declaredErr := strconv.ParseInt(declared, 10, 64)
	n, setErr := strconv.ParseInt(set, 10, 64)
	return declaredErr == nil && setErr == nil && n >= 0 && (n < m || m < 0)
}

// Policy identifies a policy that has just been set.
type Policy struct {
	Vhost, Name string
	Pattern     string
	Operator    bool
	Definition  json.RawMessage
}

// values holds settings as JSON, which keeps large numbers exact.
type values map[string]json.RawMessage

// object is a queue or an exchange of the HTTP API.
type object struct {
	Name      string `json:"name"`
	Type      string `json:"type"`
	Policy    string `json:"policy"`
	Operator  string `json:"operator_policy"`
	Arguments values `json:"arguments"`
	Effective values `json:"effective_policy_definition"`
	Note      string `json:"ack_quorum_note"`
	Overrides values `json:"overrides"`
}

// Warnings asks the broker which of the policy's queues and exchanges keep another value than the policy sets. It
// returns a line for each such setting and its cause, and then the remedy.
func Warnings(ctx context.Context, a *api.Client, p Policy) (lines []string, _ error) {
	var definition values
	if err := json.Unmarshal(p.Definition, &definition); err != nil {
		return nil, err
	}
	remedy := false
	for _, noun := range []string{catalogue.Queue, catalogue.Exchange} {
		objects, err := p.objects(ctx, a, noun, definition)
		if err != nil {
			return nil, err
		}
		if definition["ack-quorum"] != nil || definition["overflow"] != nil {
			lines = append(lines, quorumNotes(objects)...)
		}
		for _, key := range slices.Sorted(maps.Keys(definition)) {
			byOverride, byArgument, byOperator := losers(objects, noun, key, string(definition[key]))
			if len(byOverride) > 0 {
				lines = append(lines, fmt.Sprintf("%s has no effect on %s: an override wins", key, describe(noun, byOverride)))
			}
			if len(byArgument) > 0 {
				lines = append(lines, fmt.Sprintf("%s has no effect on %s: the declared argument wins", key, describe(noun, byArgument)))
				remedy = remedy || noun == catalogue.Queue
			}
			if len(byOperator) > 0 && !p.Operator {
				lines = append(lines, fmt.Sprintf("%s has no effect on %s: an operator policy wins", key, describe(noun, byOperator)))
			}
		}
	}
	if remedy && !p.Operator { // An operator policy is only meant as an upper bound.
		lines = append(lines, "mirrormq queue set overrides a queue's argument")
	}
	unmirrored, err := p.mirroringWarnings(ctx, a)
	return append(lines, unmirrored...), err
}

// objects returns the policy's queues or exchanges. It asks for none if they have no argument for any of its keys.
func (p Policy) objects(ctx context.Context, a *api.Client, noun string, definition values) (list []object, _ error) {
	if !slices.ContainsFunc(slices.Collect(maps.Keys(definition)), func(key string) bool { return argumentOf(noun, key) != "" }) {
		return nil, nil
	}
	const query = "?disable_stats=true&columns=name,type,policy,operator_policy,arguments,effective_policy_definition,ack_quorum_note,overrides"
	err := a.Get(ctx, noun+"s/"+url.PathEscape(p.Vhost)+query, &list)
	return slices.DeleteFunc(list, func(o object) bool {
		if p.Operator {
			return o.Operator != p.Name
		}
		return o.Policy != p.Name
	}), err
}

// quorumNotes returns a line for each reason why publishes to some of the queues wait for more than the selected quorum.
func quorumNotes(queues []object) (lines []string) {
	byNote := map[string][]string{}
	for _, q := range queues {
		if q.Note != "" {
			byNote[q.Note] = append(byNote[q.Note], ui.PrintableName(q.Name))
		}
	}
	for _, note := range slices.Sorted(maps.Keys(byNote)) {
		lines = append(lines, fmt.Sprintf("the ack quorum of %s: %s", describe(catalogue.Queue, byNote[note]), note))
	}
	return lines
}

// argumentOf returns the argument of a queue or an exchange that has the same effect as a policy's key, or "".
func argumentOf(noun, key string) string {
	a := cmp.Or(catalogue.OfPolicyKey(key), catalogue.Named(key)) // Deduplication's key may keep the "x-".
	if a == nil || a.Ignored || !slices.Contains(a.Of, noun) {
		return ""
	}
	return a.Name
}

// losers returns the objects on which a policy's value has no effect, each with the value that it keeps.
func losers(objects []object, noun, key, set string) (byOverride, byArgument, byOperator []string) {
	argument := argumentOf(noun, key)
	if argument == "" {
		return nil, nil, nil
	}
	for _, o := range objects {
		declared, effective := string(o.Arguments[argument]), string(o.Effective[key])
		switch override := string(o.Overrides[key]); {
		case override == set:
		case override != "":
			byOverride = append(byOverride, ui.PrintableName(o.Name)+" keeps "+override)
		case declared != "" && declared != "null" && declared != set && !PolicyWins(o.Type, key, declared, set):
			byArgument = append(byArgument, ui.PrintableName(o.Name)+" keeps "+declared)
		case o.Operator != "" && effective != "" && effective != set:
			byOperator = append(byOperator, ui.PrintableName(o.Name)+" keeps "+effective)
		}
	}
	return byOverride, byArgument, byOperator
}

// maxShown is the number of objects that one warning names.
const maxShown = 20

func describe(noun string, objects []string) string {
	shown := strings.Join(objects[:min(len(objects), maxShown)], ", ")
	if len(objects) > maxShown {
		shown += ", …"
	}
	return ui.Plural(len(objects), noun) + " (" + shown + ")"
}
