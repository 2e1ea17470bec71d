// Package catalogue describes every argument of queues and exchanges, and every key of policies, for
// people. The command line and the web page build their flags, forms and warnings from it.
//
// The catalogue decides nothing in the broker. Package topology validates arguments, in RabbitMQ's
// order and with RabbitMQ's error texts, and one of its tests checks that the two agree.
package catalogue

import (
	"encoding/json"
	"slices"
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

// Argument describes one setting. It is also an element of GET /api/arguments.
type Argument struct {
	Name           string   `json:"name"`            // "" if only a policy can set it
	PolicyKey      string   `json:"policy_key"`      // "" if no policy can set it
	OperatorPolicy bool     `json:"operator_policy"` // an operator policy may set it too
	Of             []string `json:"of"`              // Queue, Exchange or both
	Types          []string `json:"types"`           // the types of queue or exchange that take it; empty for all
	Kind           Kind     `json:"kind"`
	Choices        []string `json:"choices"` // the values of a Choice, or the usual values of a Text
	Min            int64    `json:"min"`
	Max            *int64   `json:"max"` // nil for no limit
	Title          string   `json:"title"`
	Help           string   `json:"help"`
	Ignored        bool     `json:"ignored"` // MirrorMQ accepts it, but it has no effect
}

// MarshalJSON writes empty lists as [], so that readers need no check for null.
func (a Argument) MarshalJSON() ([]byte, error) {
	type plain Argument
	a.Types, a.Choices = append([]string{}, a.Types...), append([]string{}, a.Choices...)
	return json.Marshal(plain(a))
}

// All returns the catalogue, with the most used settings first.
func All() []Argument { return slices.Concat(usual(), features(), placement(), ignored()) }

// Named returns the argument with this name, or nil.
func Named(name string) *Argument {
	return find(func(a Argument) bool { return name != "" && a.Name == name })
}

// OfPolicyKey returns the setting that this key of a policy sets, or nil.
func OfPolicyKey(key string) *Argument {
	return find(func(a Argument) bool { return key != "" && a.PolicyKey == key })
}

func find(matches func(Argument) bool) *Argument {
	all := All()
	if i := slices.IndexFunc(all, matches); i >= 0 {
		return &all[i]
	}
	return nil
}
