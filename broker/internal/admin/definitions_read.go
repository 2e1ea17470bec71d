package admin

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"

	"github.com/tidwall/gjson"

	"github.com/mirrormq/mirrormq/internal/httpapi"
	"github.com/mirrormq/mirrormq/internal/savedtext"
)

// MaxDefinitions bounds a file with definitions, in bytes.
const MaxDefinitions = 64 << 20

// definedIn restricts an import to one vhost, if only is set. The objects then need not name a
// vhost.
type definedIn struct {
	vhost string
	only  bool
}

// ReadDefinitions reads a file as RabbitMQ exports it. An error says what is wrong, and where.
func ReadDefinitions(text []byte) (*Definitions, error) { return readDefinitions(text, definedIn{}) }

// readDefinitions parses definitions. For a single vhost it skips the cluster-wide sections.
func readDefinitions(text []byte, in definedIn) (*Definitions, error) {
	if err := savedtext.Check(text); err != nil {
		return nil, err
	}
	var sections map[string]json.RawMessage
	if err := json.Unmarshal(text, &sections); err != nil {
		return nil, notDefinitions(text, err)
	}
	r := &definitionsReader{sections: sections, in: in}
	if !in.only {
		r.readAccess()
	}
	eachDefined(r, "policies", func(p *policyDefinition, at Place) string {
		policy, problem := p.policy()
		policy.Vhost, policy.Name = at.Vhost, at.Name
		r.Policies = append(r.Policies, Defined[Policy]{policy, at})
		return problem
	})
	eachDefined(r, "parameters", func(p *httpapi.Parameter, at Place) string {
		return r.addParameter(Parameter{at.Vhost, p.Component, p.Name, string(p.Value)}, at)
	})
	r.readObjects()
	return &r.Definitions, r.err
}

// notDefinitions returns an error that locates a JSON syntax error, or says that text is not an
// object.
func notDefinitions(text []byte, err error) error {
	var malformed *json.SyntaxError
	if !errors.As(err, &malformed) {
		return errors.New("not_json: definitions are an object: {…}")
	}
	before := text[:min(max(int(malformed.Offset)-1, 0), len(text))]
	line := bytes.Count(before, []byte("\n")) + 1
	column := len([]rune(string(before[bytes.LastIndexByte(before, '\n')+1:]))) + 1
	return fmt.Errorf("not_json: line %d, column %d: %w", line, column, err)
}

// definitionsReader reads the sections, and stops at the first error.
type definitionsReader struct {
	Definitions
	sections map[string]json.RawMessage
	in       definedIn
	err      error
}

// eachDefined calls fn for each object of a section. fn returns why the object is invalid, or "".
func eachDefined[T any](r *definitionsReader, section string, fn func(*T, Place) string) {
	text := r.sections[section]
	if r.err != nil || len(text) == 0 {
		return
	}
	var objects []json.RawMessage
	if err := json.Unmarshal(text, &objects); err != nil {
		r.err = fmt.Errorf("%s: want a list", section)
		return
	}
	for i, object := range objects {
		at := r.placeOf(section, i, object)
		var one T
		problem := ""
		if err := json.Unmarshal(object, &one); err != nil {
			problem = mistake(err)
		} else if problem = r.missing(&at); problem == "" {
			problem = fn(&one, at)
		}
		if problem != "" {
			r.err = fmt.Errorf("%s: %s", at, problem)
			return
		}
	}
}

// placeOf extracts an object's name and vhost, even if the object is otherwise invalid.
func (r *definitionsReader) placeOf(section string, i int, object []byte) Place {
	name := "name"
	switch section {
	case "permissions", "topic_permissions":
		name = "user"
	case "bindings":
		name = "destination"
	}
	found := gjson.GetManyBytes(object, name, "vhost")
	at := Place{Section: section, Index: i}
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
func (r *definitionsReader) missing(at *Place) string {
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
	eachDefined(r, "vhosts", func(v *vhostDefinition, at Place) string {
		if more := v.Metadata; more != nil {
			v.Description = cmp.Or(v.Description, more.Description)
			if len(v.Tags.tags) == 0 {
				v.Tags = more.Tags
			}
			v.QueueType = cmp.Or(v.QueueType, more.QueueType)
		}
		problem := v.problem()
		vhost := Vhost{Name: at.Name, Description: v.Description, Tags: v.Tags.tags}
		if v.QueueType != nil {
			vhost.DefaultQueueType = *v.QueueType
		}
		r.Vhosts = append(r.Vhosts, Defined[DefinedVhost]{DefinedVhost{vhost, v.QueueType == nil}, at})
		return problem
	})
	eachDefined(r, "users", func(u *userDefinition, at Place) string {
		u.Tags.given = true
		user, problem := u.user(at.Name)
		r.Users = append(r.Users, Defined[User]{user, at})
		if most, _ := u.Limits.parse(at.Name); len(most) > 0 {
			r.Limits = append(r.Limits, Defined[LimitsChange]{LimitsChange{LimitOf{true, at.Name}, most}, at})
		}
		return problem
	})
	eachDefined(r, "permissions", func(p *permissionDefinition, at Place) string {
		r.Permissions = append(r.Permissions, Defined[Permission]{Permission{at.Name, at.Vhost, text(p.Configure), text(p.Write), text(p.Read)}, at})
		return lacks(map[string]*string{"configure": p.Configure, "write": p.Write, "read": p.Read}, "configure", "write", "read")
	})
	eachDefined(r, "topic_permissions", func(p *topicPermissionDefinition, at Place) string {
		r.TopicPermissions = append(r.TopicPermissions, Defined[TopicPermission]{TopicPermission{at.Name, at.Vhost, text(p.Exchange), text(p.Write), text(p.Read)}, at})
		return lacks(map[string]*string{"exchange": p.Exchange, "write": p.Write, "read": p.Read}, "exchange", "write", "read")
	})
	eachDefined(r, "global_parameters", func(p *httpapi.GlobalParameter, at Place) string {
		return r.addParameter(Parameter{Name: p.Name, Value: string(p.Value)}, at)
	})
}

func text(s *string) string {
	if s == nil {
		return ""
	}
	return *s
}

// lacks returns an error text for the first missing field. Treating it as empty would deny all
// access.
func lacks(fields map[string]*string, names ...string) string {
	for _, name := range names {
		if fields[name] == nil {
			return name + " is missing"
		}
	}
	return ""
}

// addParameter adds a parameter, or the policy or limits that it encodes.
func (r *definitionsReader) addParameter(p Parameter, at Place) string {
	if problem := p.problem(); problem != "" {
		return problem
	}
	switch p.Component {
	case operatorPolicies:
		policy, _ := p.policy()
		r.Policies = append(r.Policies, Defined[Policy]{policy, at})
	case vhostLimits:
		most, _ := p.limits()
		r.Limits = append(r.Limits, Defined[LimitsChange]{LimitsChange{LimitOf{Name: p.Vhost}, most}, at})
	default:
		var compact bytes.Buffer
		if json.Compact(&compact, []byte(p.Value)) != nil {
			return "its value is missing"
		}
		p.Value = compact.String()
		r.Parameters = append(r.Parameters, Defined[Parameter]{p, at})
	}
	return ""
}

func (r *definitionsReader) readObjects() {
	eachDefined(r, "exchanges", func(x *exchangeDefinition, at Place) string {
		r.Exchanges = append(r.Exchanges, Defined[Exchange]{Exchange{
			Vhost: at.Vhost, Name: at.Name, Kind: x.Type, Durable: isTrue(x.Durable, true), AutoDelete: x.AutoDelete, Internal: x.Internal, Arguments: x.Arguments,
		}, at})
		return ""
	})
	eachDefined(r, "queues", func(q *queueDefinition, at Place) string {
		r.Queues = append(r.Queues, Defined[DefinedQueue]{DefinedQueue{at.Vhost, at.Name, isTrue(q.Durable, true), q.AutoDelete, q.Arguments}, at})
		return ""
	})
	eachDefined(r, "bindings", func(b *bindingDefinition, at Place) string {
		r.Bindings = append(r.Bindings, Defined[Binding]{Binding{
			Vhost: at.Vhost, Source: b.Source, Destination: at.Name, ToExchange: b.DestinationType == "exchange",
			RoutingKey: b.RoutingKey, Arguments: b.Arguments,
		}, at})
		if b.DestinationType != "queue" && b.DestinationType != "exchange" {
			return fmt.Sprintf("destination_type: want queue or exchange, not %q", b.DestinationType)
		}
		return ""
	})
}

func isTrue(given *bool, otherwise bool) bool {
	if given == nil {
		return otherwise
	}
	return *given
}
