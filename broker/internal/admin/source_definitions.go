package admin

import (
	"context"
	"fmt"
	"strings"

	"github.com/mirrormq/mirrormq/internal/httpapi"
)

// Importer is the part of a Source that imports definitions.
type Importer interface {
	// Import applies the definitions atomically. ErrInvalid and ErrRefused name the offending object.
	// Existing users, permissions, policies, limits and parameters are overwritten; other existing
	// objects are kept even if they differ. The user named in by gets full permissions in new vhosts.
	Import(ctx context.Context, d *Definitions, by string) (httpapi.Imported, error)
}

// Definitions holds the objects to import.
type Definitions struct {
	Vhosts           []Defined[DefinedVhost]
	Users            []Defined[User] // without Limits
	Permissions      []Defined[Permission]
	TopicPermissions []Defined[TopicPermission]
	Policies         []Defined[Policy]
	Limits           []Defined[LimitsChange]
	Parameters       []Defined[Parameter]
	Queues           []Defined[DefinedQueue]
	Exchanges        []Defined[Exchange]
	Bindings         []Defined[Binding]
}

// Defined is an object to import, with its position in the file.
type Defined[T any] struct {
	Is T
	At Place
}

// DefinedVhost is a vhost to import. An existing vhost keeps the settings that the file omits.
type DefinedVhost struct {
	Vhost
	KeepsType bool
}

// DefinedQueue is a queue to import.
type DefinedQueue struct {
	Vhost, Name         string
	Durable, AutoDelete bool
	Arguments           map[string]any
}

// LimitsChange holds the arguments of PutLimits.
type LimitsChange struct {
	Of   LimitOf
	Most map[string]*int64
}

// Place identifies an object in a definitions file by position and name.
type Place struct {
	Section string // "queues"
	Index   int
	Name    string
	Vhost   string // "" if it has none
}

// String returns "queues[3] 'seed' in 's09'".
func (p Place) String() string {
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

// Transient returns the queues and exchanges of the selected vhosts that don't survive a restart,
// with their bindings.
func (d *Definitions) Transient(vhosts func(name string) bool) *Definitions {
	type object struct {
		vhost, name string
		exchange    bool
	}
	is, part := make(map[object]bool), &Definitions{}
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
