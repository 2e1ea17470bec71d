package definitions

import (
	"fmt"
	"strings"

	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/model/parameters"
	"github.com/mirrormq/mirrormq/internal/model/policies"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/internal/model/users"
)

// File holds the objects to import.
type File struct {
	Vhosts           []Defined[Vhost]
	Users            []Defined[User]
	Permissions      []Defined[users.Permission]
	TopicPermissions []Defined[users.TopicPermission]
	Policies         []Defined[policies.Policy]
	Limits           []Defined[Limits]
	Parameters       []Defined[parameters.Parameter]
	Queues           []Defined[topology.Queue]
	Exchanges        []Defined[topology.Exchange]
	Bindings         []Defined[topology.Binding]
	// LeftOut lists the objects and settings that were removed from the file.
	LeftOut []apitypes.LeftOut
	apitypes.Reading
}

// Defined is an object to import, with its position in the file.
type Defined[T any] struct {
	Is T
	At Position
}

// Vhost is a vhost to import. An existing vhost keeps the settings that the file omits.
type Vhost struct {
	topology.Vhost
	KeepsType bool
}

// User is a user to create or change.
type User struct {
	users.User
	Password *string // if set, it is hashed and replaces PasswordHash
}

// Limits changes limits of a vhost or a user. A nil value removes a limit.
type Limits struct {
	Of   topology.LimitOf
	Most map[string]*int64
}

// Position identifies an object in a definitions file by index and name.
type Position struct {
	Section string // for example "queues"
	Index   int
	Name    string
	Vhost   string // "" if the object has no vhost
}

// String formats the position like this: "queues[3] 'seed' in 's09'".
func (p Position) String() string {
	var b strings.Builder
	fmt.Fprintf(&b, "%s[%d]", p.Section, p.Index)
	if p.Name != "" {
		fmt.Fprintf(&b, " '%s'", p.Name)
	}
	if p.Vhost != "" {
		fmt.Fprintf(&b, " in '%s'", p.Vhost)
	}
	return b.String()
}

// LeftOut describes the omission of the object at this position. If setting is not "", only that
// setting is omitted.
func (p Position) LeftOut(setting, reason string) apitypes.LeftOut {
	kind := strings.ReplaceAll(strings.TrimSuffix(p.Section, "s"), "_", " ")
	if p.Section == "policies" {
		kind = "policy"
	}
	return apitypes.LeftOut{Kind: kind, Vhost: p.Vhost, Name: p.Name, Setting: setting, Reason: reason}
}

// Append adds the objects of another file. Their positions get the given name as a prefix.
func (d *File) Append(name string, other *File) {
	appendSection(&d.Vhosts, name, other.Vhosts)
	appendSection(&d.Users, name, other.Users)
	appendSection(&d.Permissions, name, other.Permissions)
	appendSection(&d.TopicPermissions, name, other.TopicPermissions)
	appendSection(&d.Policies, name, other.Policies)
	appendSection(&d.Limits, name, other.Limits)
	appendSection(&d.Parameters, name, other.Parameters)
	appendSection(&d.Queues, name, other.Queues)
	appendSection(&d.Exchanges, name, other.Exchanges)
	appendSection(&d.Bindings, name, other.Bindings)
	d.LeftOut = append(d.LeftOut, other.LeftOut...)
}

func appendSection[T any](to *[]Defined[T], name string, section []Defined[T]) {
	for _, one := range section {
		one.At.Section = name + ": " + one.At.Section
		*to = append(*to, one)
	}
}

// Transient returns those queues and exchanges that may not survive a restart, with their bindings. It
// considers only the selected vhosts.
func (d *File) Transient(vhosts func(name string) bool) *File {
	type object struct {
		vhost, name string
		exchange    bool
	}
	is, part := make(map[object]bool), &File{}
	for _, q := range d.Queues {
		if (!q.Is.Durable || q.Is.AutoDelete) && vhosts(q.Is.Vhost) {
			is[object{q.Is.Vhost, q.Is.Name, false}] = true
			part.Queues = append(part.Queues, q)
		}
	}
	for _, x := range d.Exchanges {
		if !x.Is.Durable && vhosts(x.Is.Vhost) {
			is[object{x.Is.Vhost, x.Is.Name, true}] = true
			part.Exchanges = append(part.Exchanges, x)
		}
	}
	for _, b := range d.Bindings {
		if is[object{b.Is.Vhost, b.Is.Source, true}] || is[object{b.Is.Vhost, b.Is.Destination, b.Is.ToExchange}] {
			part.Bindings = append(part.Bindings, b)
		}
	}
	return part
}
