package policies

import (
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strings"

	"github.com/mirrormq/mirrormq/internal/model/catalogue"
	"github.com/mirrormq/mirrormq/internal/model/fieldvalue"
	"github.com/mirrormq/mirrormq/internal/model/objects"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
)

// Overrides holds the settings that an operator has given to one queue. They win over its arguments and its policies.
// It has the keys of policies, and Paused. The value false turns a setting off, as if nothing had set it.
//
// In a change of overrides, the value nil removes a key. A stored table is never modified.
type Overrides amqp.Table

// Paused is the key that is true while the queue delivers nothing. Users set it by routes of its own.
const Paused = "paused"

// Changed returns the overrides after a change, or nil if none is left.
func (o Overrides) Changed(change Overrides) Overrides {
	after := Overrides{}
	maps.Copy(after, o)
	maps.Copy(after, change)
	maps.DeleteFunc(after, func(_ string, value any) bool { return value == nil })
	if len(after) == 0 {
		return nil
	}
	return after
}

// Settings returns the overrides without Paused, or nil.
func (o Overrides) Settings() Overrides {
	if _, found := o[Paused]; !found {
		return o
	}
	return o.Changed(Overrides{Paused: nil})
}

// CheckSettings says why a queue of the given type can't take a change of its settings, or returns "".
func CheckSettings(queueType string, change Overrides) string {
	for _, key := range slices.Sorted(maps.Keys(change)) {
		a, value := catalogue.OfPolicyKey(key), change[key]
		text, _ := value.(string)
		switch {
		case a == nil || !a.Override:
			return fmt.Sprintf("%q is not a setting that an operator can give to a queue", key)
		case value == nil:
		case a.In(queueType) < catalogue.Taken:
			return fmt.Sprintf("%s: a queue of type %s has no such setting", key, queueType)
		case a.SkipsAsPolicy(queueType):
			return fmt.Sprintf("%s: a queue of type %s takes this setting only from its declaration", key, queueType)
		case value == false && a.Has(catalogue.AckQuorum):
			return key + ": a queue always has one, so name the quorum"
		case len(text) > objects.MaxName:
			return fmt.Sprintf("%s: want up to %d bytes", key, objects.MaxName)
		case value != false && !fieldvalue.SuitsPolicy(a, value):
			return fmt.Sprintf("%s: %s %s", key, fieldvalue.AppendTerm(nil, value), a.PolicyRefusal)
		}
	}
	return ""
}

// With returns the same policies with other overrides. The receiver may be nil. Without overrides, the result is the
// pointer that Set.Of has returned for the policies.
func (a *Applied) With(o Overrides) *Applied {
	if a != nil && a.overrides != nil {
		a = a.shared
	}
	if len(o) == 0 {
		return a
	}
	own := &Applied{}
	if a != nil {
		*own = *a
	}
	own.overrides, own.shared = o, a
	return own
}

// Overrides returns the queue's overrides, or nil. The receiver may be nil.
func (a *Applied) Overrides() Overrides {
	if a == nil {
		return nil
	}
	return a.overrides
}

// Origin says where the value of a queue's setting comes from.
type Origin string

// These are the origins, as the HTTP API spells them.
const (
	FromOverride       Origin = "override"
	FromArgument       Origin = "argument"
	FromPolicy         Origin = "policy"
	FromOperatorPolicy Origin = "operator_policy"
	FromDefault        Origin = "default"
)

// Origin returns the origin of the result of Argument, which takes the same parameters. The receiver may be nil.
func (a *Applied) Origin(queueType, name string, own any) Origin {
	key, value := strings.TrimPrefix(name, "x-"), a.Argument(queueType, name, own)
	switch {
	case a.Overrides()[key] != nil:
		return FromOverride
	case value == nil:
		return FromDefault
	case reflect.DeepEqual(value, own):
		return FromArgument
	case a.of[1] != nil && reflect.DeepEqual(value, a.of[1].Definition[key]):
		return FromOperatorPolicy
	}
	return FromPolicy
}
