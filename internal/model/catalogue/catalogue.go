// Package catalogue holds the one table of the arguments of queues and exchanges, and of the keys of policies. Each
// row is one setting, and has a column for each queue type. The topology uses the table to validate declarations,
// to compare redeclarations, and to merge policies. The command line and the web page build their flags, forms and
// warnings from the table.
//
// To add an argument, add a row to table.go, and give the argument its meaning in package queueargs. The
// arguments of an exchange's type are the exception: the code of that type validates them.
// Then run `make generate` for docs/reference/arguments.md.
//
// Every broker reads the table when it applies a stored policy. All brokers must get the same result. So it takes a
// new format level to change which queue types a policy key applies to, or whether the key has the trait Limit: see
// policies.Policy.Revise for an example.
package catalogue

import (
	"slices"
	"sync"
)

// Kind says which values an argument takes.
type Kind string

// These are the kinds of values. The first three are integers; the last three are strings.
const (
	Milliseconds Kind = "milliseconds"
	Count        Kind = "count"
	Bytes        Kind = "bytes"
	Boolean      Kind = "boolean"
	Text         Kind = "text"
	Choice       Kind = "choice"   // one of Argument.Choices
	ExchangeName Kind = "exchange" // the name of an exchange
)

// IsNumber reports whether the values of this kind are integers.
func (k Kind) IsNumber() bool { return k == Milliseconds || k == Count || k == Bytes }

// These are the objects that have arguments.
const (
	Queue    = "queue"
	Exchange = "exchange"
)

// Use says what a queue type does with a setting. It is a cell of the table.
type Use uint8

// These are the uses. Their order matters: use >= Taken means that the queue type accepts the argument.
const (
	Refused   Use = iota // A declaration with the argument fails. A policy with the key skips the queue.
	Tolerated            // A declaration with the argument fails, but a policy with the key still applies to the queue.
	Taken                // The argument is accepted. A redeclaration may have another value, which is ignored.
	Declared             // Like Taken, but a policy with the key skips the queue.
	Compared             // The argument is accepted, and a redeclaration must repeat its value.
)

// Traits is a set of rules that only some settings have.
type Traits uint16

// These are the traits.
const (
	Limit       Traits = 1 << iota // The smaller of a policy's and an operator policy's value applies.
	Warned                         // A redeclaration with another value gets a warning. An error would break old programs.
	OnceIgnored                    // Release 0.2.0 ignored the argument, so its exports may have invalid values.
	Unchecked                      // The declaration of a classic or quorum queue is not checked against the row.
	AnyValue                       // A declaration may give any value, whatever the row's Kind.
	Dependent                      // A declaration fails unless it also has the argument that Argument.Needs names.
	OrDigits                       // A declaration may write the number as text, as in RabbitMQ.
	AckQuorum                      // The value may also be a number of replicas.
	HeaderName                     // The text has 1 to 255 bytes.
	Age                            // The text is a number and a unit, such as 7D.
	Placing                        // It counts only when the queue is created.
)

// anyType in the column Exchange means that exchanges of all types take the setting.
const anyType = "any"

// Argument is a row of the table. It is also an element of GET /api/arguments.
type Argument struct {
	Name           string   `json:"name"`            // "" if only a policy can set it
	PolicyKey      string   `json:"policy_key"`      // "" if no policy can set it
	OperatorPolicy bool     `json:"operator_policy"` // an operator policy may set it too
	Override       bool     `json:"override"`        // an operator may give it to one running queue; derived
	Of             []string `json:"of"`              // Queue, Exchange or both; derived from the columns
	Types          []string `json:"types"`           // the types that take it, empty for all queues or all exchanges; derived from the columns
	Kind           Kind     `json:"kind"`
	Choices        []string `json:"choices"` // the values of a Choice, or the usual values of a Text
	Min            int64    `json:"min"`     // if it is negative, every negative number means no limit
	Max            *int64   `json:"max"`     // nil for no limit
	Title          string   `json:"title"`
	Help           string   `json:"help"`
	Ignored        bool     `json:"ignored"` // MirrorMQ accepts it, but it has no effect

	Classic, Quorum, Stream Use    `json:"-"` // the columns of the queue types
	Exchange                string `json:"-"` // the exchange type that takes it, anyType, or "" for none
	Traits                  Traits `json:"-"`
	Also                    string `json:"-"` // one more value of a Choice, which is accepted but not offered
	Needs                   string `json:"-"` // another argument; without it, this one has no effect, or fails if Dependent
	Refusal                 string `json:"-"` // RabbitMQ's Erlang term for a value that is not allowed; %v is the value
	PolicyRefusal           string `json:"-"` // RabbitMQ's error text for a policy's invalid value; "" allows any value
	NoEffect                string `json:"-"` // why the policy key has no effect, for a warning
	Flag, Usage             string `json:"-"` // the command line's flag, and its help
}

// Has reports whether the setting has the trait.
func (a *Argument) Has(trait Traits) bool { return a.Traits&trait != 0 }

// In returns what a queue type does with the setting.
func (a *Argument) In(queueType string) Use {
	switch {
	// If any queue type took the setting, a.Of would begin with Queue. So only exchanges take it. A policy with its
	// key still applies to queues.
	case a.Of[0] == Exchange:
		return Tolerated
	case queueType == "quorum":
		return a.Quorum
	case queueType == "stream":
		return a.Stream
	}
	return a.Classic
}

// SkipsAsPolicy reports whether a policy with the setting's key skips the queues of a type.
func (a *Argument) SkipsAsPolicy(queueType string) bool {
	use := a.In(queueType)
	return use == Refused || use == Declared
}

// derive fills Of, Types and Override. It leaves no list nil, so that readers of the JSON need no check for null.
func (a *Argument) derive() {
	a.Types, a.Choices = []string{}, append([]string{}, a.Choices...)
	queueTypes := [...]string{"classic", "quorum", "stream"}
	for i, use := range []Use{a.Classic, a.Quorum, a.Stream} {
		if use >= Taken {
			a.Of = []string{Queue}
			a.Types = append(a.Types, queueTypes[i])
		}
	}
	// An empty list stands for all types of queues, or of exchanges.
	if len(a.Types) == len(queueTypes) || a.Exchange == anyType {
		a.Types = []string{}
	}
	if a.Exchange != "" {
		a.Of = append(a.Of, Exchange)
	}
	if a.Exchange != "" && a.Exchange != anyType {
		a.Types = []string{a.Exchange}
	}
	a.Override = a.Name != "" && a.PolicyKey != "" && a.Of[0] == Queue && !a.Ignored && !a.Has(Placing)
}

// All returns the table, with the most used settings first. The caller must not change it.
var All = sync.OnceValue(func() (rows []*Argument) {
	for _, a := range slices.Concat(usual(), delivery(), features(), ofStreams(), routing(), placement(), ignored()) {
		a.derive()
		rows = append(rows, &a)
	}
	return rows
})

// Named returns the argument with this name, or nil.
func Named(name string) *Argument {
	return find(func(a *Argument) bool { return name != "" && a.Name == name })
}

// OfPolicyKey returns the setting that this key of a policy sets, or nil.
func OfPolicyKey(key string) *Argument {
	return find(func(a *Argument) bool { return key != "" && a.PolicyKey == key })
}

func find(matches func(*Argument) bool) *Argument {
	if i := slices.IndexFunc(All(), matches); i >= 0 {
		return All()[i]
	}
	return nil
}
