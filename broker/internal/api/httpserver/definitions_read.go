package httpserver

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/tidwall/gjson"

	"github.com/mirrormq/mirrormq/broker/internal/jobs/definitions"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/model/parameters"
	"github.com/mirrormq/mirrormq/internal/model/policies"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/internal/text/savedtext"
	"github.com/mirrormq/mirrormq/internal/wire/amqpjson"
)

// MaxDefinitions is the maximum size of a definitions file, in bytes.
const MaxDefinitions = 64 << 20

// definedIn says whether an import is restricted to one vhost, and names that vhost. In a
// restricted import, the objects may omit their vhost.
type definedIn struct {
	vhost string
	only  bool
	// skipsOthers leaves out the objects that name another vhost. Otherwise they are put into this one, as in RabbitMQ.
	skipsOthers bool
}

// tolerance says which objects a reader leaves out, instead of failing.
type tolerance int

const (
	skipNothing     tolerance = iota
	skipUnsupported           // objects and settings that MirrorMQ does not support
	skipInvalid               // malformed objects too
)

// ReadDefinitions parses a file in RabbitMQ's export format. An error says what is wrong, and where.
func ReadDefinitions(text []byte) (*definitions.File, error) {
	return readDefinitions(text, definedIn{}, skipNothing)
}

// ReadDefinitionsLeniently is like ReadDefinitions, but lists malformed objects in File.LeftOut instead of
// failing. The caller must remove the unsupported objects with File.RemoveUnsupported.
func ReadDefinitionsLeniently(text []byte) (*definitions.File, error) {
	return readDefinitions(text, definedIn{}, skipInvalid)
}

// readDefinitions parses definitions. If the import is restricted to one vhost, it skips the
// cluster-wide sections.
func readDefinitions(text []byte, in definedIn, skips tolerance) (*definitions.File, error) {
	if err := savedtext.Check(text); err != nil {
		return nil, err
	}
	var sections map[string]json.RawMessage
	if err := json.Unmarshal(text, &sections); err != nil {
		return nil, notDefinitions(text, err)
	}
	r := &definitionsReader{sections: sections, in: in, skips: skips, vhosts: map[string]bool{}}
	if !in.only {
		r.readAccess()
	}
	eachDefined(r, "policies", func(p *policyDefinition, at definitions.Position) string {
		policy, problem := p.policy()
		policy.Vhost, policy.Name = at.Vhost, at.Name
		if problem == "" {
			define(&r.Policies, at, policy)
		}
		return problem
	})
	eachDefined(r, "parameters", func(p *apitypes.Parameter, at definitions.Position) string {
		return r.addParameter(parameters.Parameter{Vhost: at.Vhost, Component: p.Component, Name: p.Name, Value: string(p.Value)}, at)
	})
	r.readObjects()
	if sections["lavinmq_version"] != nil {
		r.FitLavinMQ()
	}
	r.noteUnread()
	return &r.File, r.err
}

// noteUnread notes the sections and the vhosts that the import doesn't take as the file has them.
func (r *definitionsReader) noteUnread() {
	for _, name := range slices.Sorted(maps.Keys(r.sections)) {
		if list := gjson.ParseBytes(r.sections[name]); list.IsArray() && list.Get("0").IsObject() {
			r.IgnoredSections = append(r.IgnoredSections, name)
		}
	}
	if r.in.skipsOthers {
		delete(r.vhosts, r.in.vhost)
		r.SkippedVhosts = slices.Sorted(maps.Keys(r.vhosts))
	} else if len(r.vhosts) > 1 {
		r.MergedVhosts = slices.Sorted(maps.Keys(r.vhosts))
	}
}

// isSkipped notes the vhost that an object names, in an import into one vhost. It reports whether the object is left out.
func (r *definitionsReader) isSkipped(object []byte) bool {
	if !r.in.only {
		return false
	}
	vhost := gjson.GetBytes(object, "vhost").Str
	if vhost != "" {
		r.vhosts[vhost] = true
	}
	return r.in.skipsOthers && vhost != "" && vhost != r.in.vhost
}

// notDefinitions returns an error that gives the line and column of a JSON syntax error. If the
// syntax is valid, the error says that the definitions must be a JSON object.
func notDefinitions(text []byte, err error) error {
	var malformed *json.SyntaxError
	if !errors.As(err, &malformed) {
		return errors.New("not_json: definitions must be a JSON object: {…}")
	}
	before := text[:min(max(int(malformed.Offset)-1, 0), len(text))]
	line := bytes.Count(before, []byte("\n")) + 1
	column := len([]rune(string(before[bytes.LastIndexByte(before, '\n')+1:]))) + 1
	return fmt.Errorf("not_json: line %d, column %d: %w", line, column, err)
}

// definitionsReader reads the sections of a definitions file, and stops at the first error.
type definitionsReader struct {
	definitions.File
	sections map[string]json.RawMessage // those that are not read yet
	vhosts   map[string]bool            // see isSkipped
	in       definedIn
	skips    tolerance
	err      error
}

// eachDefined calls fn for each object of a section. The result of fn says why the object is
// invalid, or is "" for a valid object.
func eachDefined[T any](r *definitionsReader, section string, fn func(*T, definitions.Position) string) {
	text := r.sections[section]
	delete(r.sections, section)
	if r.err != nil || len(text) == 0 {
		return
	}
	var objects []json.RawMessage
	if err := json.Unmarshal(text, &objects); err != nil {
		r.err = fmt.Errorf("%s: want a list", section)
		return
	}
	for i, object := range objects {
		if r.isSkipped(object) {
			continue
		}
		at := r.positionOf(section, i, object)
		var one T
		problem := ""
		if err := json.Unmarshal(object, &one); err != nil {
			problem = describeJSONError(err)
		} else if problem = r.missing(&at); problem == "" {
			problem = fn(&one, at)
		}
		if problem != "" && r.skips == skipInvalid {
			r.LeftOut = append(r.LeftOut, at.LeftOut("", problem))
		} else if problem != "" {
			r.err = fmt.Errorf("%s: %s", at, problem)
			return
		}
	}
}

// positionOf extracts an object's name and vhost, even if the object is otherwise invalid.
func (r *definitionsReader) positionOf(section string, i int, object []byte) definitions.Position {
	name := "name"
	switch section {
	case "permissions", "topic_permissions":
		name = "user"
	case "bindings":
		name = "destination"
	}
	found := gjson.GetManyBytes(object, name, "vhost")
	at := definitions.Position{Section: section, Index: i}
	if found[0].Type == gjson.String {
		at.Name = found[0].Str
	}
	if r.in.only {
		at.Vhost = r.in.vhost
	} else if found[1].Type == gjson.String {
		at.Vhost = found[1].Str
	}
	return at
}

// missing returns an error text if the object lacks a required name or vhost, else "".
func (r *definitionsReader) missing(at *definitions.Position) string {
	switch at.Section {
	case "users", "vhosts", "global_parameters":
		at.Vhost = ""
	default:
		if at.Vhost == "" {
			return "no_such_vhost: the object names no vhost. Send the definitions of one vhost to /api/definitions/VHOST"
		}
	}
	if at.Name == "" && at.Section != "exchanges" { // The default exchange has an empty name.
		return "its name is missing"
	}
	return ""
}

// readAccess reads the cluster-wide sections: vhosts, users, permissions and global parameters.
func (r *definitionsReader) readAccess() {
	eachDefined(r, "vhosts", r.addVhost)
	eachDefined(r, "users", r.addUser)
	eachDefined(r, "permissions", func(p *permissionRequest, at definitions.Position) string {
		permission, missing := p.permission(at.Name, at.Vhost)
		if missing != "" {
			return missing + " is missing"
		}
		define(&r.Permissions, at, permission)
		return ""
	})
	eachDefined(r, "topic_permissions", func(p *topicPermissionRequest, at definitions.Position) string {
		permission, missing := p.permission(at.Name, at.Vhost)
		if missing != "" {
			return missing + " is missing"
		}
		define(&r.TopicPermissions, at, permission)
		return ""
	})
	eachDefined(r, "global_parameters", func(p *apitypes.GlobalParameter, at definitions.Position) string {
		return r.addParameter(parameters.Parameter{Name: p.Name, Value: string(p.Value)}, at)
	})
}

func (r *definitionsReader) addVhost(v *vhostDefinition, at definitions.Position) string {
	if more := v.Metadata; more != nil {
		v.Description = cmp.Or(v.Description, more.Description)
		if len(v.Tags.tags) == 0 {
			v.Tags = more.Tags
		}
		v.QueueType = cmp.Or(v.QueueType, more.QueueType)
	}
	if problem := v.problem(); problem != "" {
		return problem
	}
	vhost := topology.Vhost{Name: at.Name, Description: v.Description, Tags: v.Tags.tags}
	if v.QueueType != nil {
		vhost.DefaultQueueType = *v.QueueType
	}
	define(&r.Vhosts, at, definitions.Vhost{Vhost: vhost, KeepsType: v.QueueType == nil})
	if v.startsTracing() {
		define(&r.Parameters, at, parameters.Tracing(at.Name, true))
	}
	return ""
}

func (r *definitionsReader) addUser(u *userDefinition, at definitions.Position) string {
	u.Tags.given = true
	user, problem := u.user(at.Name)
	limits, limitsProblem := u.limits(at.Name)
	problem = cmp.Or(limitsProblem, problem)
	if r.skips != skipNothing && problem == unknownHashing {
		r.LeftOut = append(r.LeftOut, at.LeftOut("", fmt.Sprintf("MirrorMQ can't check passwords that are hashed with %q: add the user with a new password", u.Algorithm)))
		return ""
	}
	if problem != "" {
		return problem
	}
	define(&r.Users, at, user)
	if len(limits.Most) > 0 {
		define(&r.Limits, at, limits)
	}
	return ""
}

// addParameter adds a parameter to the definitions. If the parameter encodes an operator policy or
// a vhost's limits, addParameter adds the policy or the limits instead.
func (r *definitionsReader) addParameter(p parameters.Parameter, at definitions.Position) string {
	parsed, problem := parseParameter(p)
	switch {
	case problem != "":
	case p.Component == operatorPolicies:
		define(&r.Policies, at, parsed.policy)
	case p.Component == vhostLimits:
		define(&r.Limits, at, parsed.limits)
	default:
		define(&r.Parameters, at, parsed.plain)
	}
	return problem
}

func (r *definitionsReader) readObjects() {
	eachDefined(r, "exchanges", func(x *exchangeDefinition, at definitions.Position) string {
		if x.Type == "x-delayed-exchange" { // Some releases of LavinMQ export the type under this name.
			x.Type = topology.DelayedKind
		}
		table, problem := x.table()
		if problem == "" {
			define(&r.Exchanges, at, topology.Exchange{
				Vhost: at.Vhost, Name: at.Name, Kind: x.Type, Durable: x.Durable == nil || *x.Durable, AutoDelete: x.AutoDelete, Internal: x.Internal, Arguments: table,
			})
		}
		return problem
	})
	eachDefined(r, "queues", func(q *queueDefinition, at definitions.Position) string {
		table, problem := q.table()
		if problem != "" {
			return problem
		}
		queue := topology.Queue{Vhost: at.Vhost, Name: at.Name, Durable: q.Durable == nil || *q.Durable, AutoDelete: q.AutoDelete, Arguments: table}
		pause := policies.Overrides{policies.Paused: nil}
		if q.Paused {
			pause[policies.Paused] = true
		}
		if overrides := policies.Overrides(q.Overrides).Changed(pause); overrides != nil {
			queue = queue.WithOverrides(overrides)
		}
		define(&r.Queues, at, queue)
		return ""
	})
	eachDefined(r, "bindings", func(b *bindingDefinition, at definitions.Position) string {
		if b.DestinationType != "queue" && b.DestinationType != "exchange" {
			return fmt.Sprintf("destination_type: want queue or exchange, not %q", b.DestinationType)
		}
		table, problem := b.table()
		if problem == "" {
			define(&r.Bindings, at, topology.Binding{
				Vhost: at.Vhost, Source: b.Source, Destination: at.Name, ToExchange: b.DestinationType == "exchange",
				RoutingKey: amqpjson.Unescape(b.RoutingKey), Arguments: table,
			})
		}
		return problem
	})
}

// define adds an object to a section.
func define[T any](section *[]definitions.Defined[T], at definitions.Position, object T) {
	*section = append(*section, definitions.Defined[T]{Is: object, At: at})
}
