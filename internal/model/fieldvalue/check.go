package fieldvalue

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/mirrormq/mirrormq/internal/model/catalogue"
	"github.com/mirrormq/mirrormq/internal/model/objects"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
)

// This file checks a value against its argument's row in package catalogue. A row gives the kind of the value, its
// range or choices, and RabbitMQ's error texts: Refusal for a declaration, and PolicyRefusal for a policy. A row
// may also have traits, which are special rules that Argument.Has tests for.

// CheckArgument returns "" if a declaration may give the argument this value. Otherwise it returns the
// Erlang term with which RabbitMQ's error text ends. The table holds all arguments of the declaration.
func CheckArgument(a *catalogue.Argument, v any, arguments amqp.Table) string {
	_, hasNeeded := arguments[a.Needs]
	switch {
	case a.Has(catalogue.AnyValue):
		return ""
	case a.Has(catalogue.OrDigits) && isDigits(v): // OrDigits allows a number as text.
		return ""
	case a.Has(catalogue.AckQuorum):
		if _, ok := AckQuorum(v); !ok {
			return "invalid_ack_quorum: use leader, majority, all or a number"
		}
	case a.Has(catalogue.HeaderName):
		return CheckHeaderName(v)
	case a.Kind.IsNumber():
		return CheckNumber(a, v)
	case !hasType(a.Kind, v):
		return Unacceptable(v)
	case !allowsText(a, v), a.Has(catalogue.Dependent) && !hasNeeded: // A dependent argument requires the argument a.Needs.
		return strings.Replace(a.Refusal, "%v", fmt.Sprint(v), 1)
	}
	return ""
}

// SuitsPolicy reports whether a policy may give the setting this value.
func SuitsPolicy(a *catalogue.Argument, v any) bool {
	switch {
	case a.PolicyRefusal == "": // A row without an error text allows any value.
		return true
	case a.Has(catalogue.HeaderName):
		return isHeaderName(v)
	case a.Has(catalogue.AckQuorum):
		_, ok := AckQuorum(v)
		return ok
	case a.Kind == catalogue.Milliseconds: // In a policy, RabbitMQ accepts times above a.Max.
		n, ok := amqp.Integer(v)
		return ok && n >= a.Min
	case a.Kind.IsNumber():
		return CheckNumber(a, v) == ""
	}
	return hasType(a.Kind, v) && allowsText(a, v)
}

// CheckNumber is like CheckArgument, for an argument whose value must be a number.
func CheckNumber(a *catalogue.Argument, v any) string {
	switch n, ok := amqp.Integer(v); {
	case !ok:
		return NotInteger(v)
	case n < 0 && a.Min >= 0: // A negative a.Min allows every negative number, which means no limit.
		return fmt.Sprintf("{value_negative,%d}", n)
	case n == 0 && a.Min > 0 && a.Refusal == "": // If the row has its own text, the next case uses it.
		return "{value_zero,0}"
	case n >= 0 && n < a.Min:
		return fmt.Sprintf(cmp.Or(a.Refusal, "{value_too_small,%v}"), n)
	case a.Max != nil && n > *a.Max:
		return fmt.Sprintf(cmp.Or(a.Refusal, "{value_too_large,%v}"), n)
	}
	return ""
}

// CheckHeaderName is like CheckArgument, for a value that must be the name of a header.
func CheckHeaderName(v any) string {
	if !isHeaderName(v) {
		return `"expected a string of 1 to 255 bytes"`
	}
	return ""
}

func isHeaderName(v any) bool {
	name, _ := v.(string)
	return objects.ValidName(name)
}

// IsBool reports whether v is a boolean.
func IsBool(v any) bool {
	_, ok := v.(bool)
	return ok
}

// hasType reports whether v is a boolean for the kind Boolean, or a string for the other kinds that are no numbers.
func hasType(kind catalogue.Kind, v any) bool {
	if kind == catalogue.Boolean {
		return IsBool(v)
	}
	_, isText := v.(string)
	return isText
}

// allowsText reports whether the argument allows the text v. An age, such as 7D, must be valid. An argument of the
// kind Choice needs one of a.Choices, or a.Also, a further valid value that the list of choices doesn't show to
// users. Other arguments allow any text.
func allowsText(a *catalogue.Argument, v any) bool {
	text, _ := v.(string)
	if a.Has(catalogue.Age) {
		_, valid := ParseAge(text)
		return valid
	}
	if a.Kind != catalogue.Choice {
		return true
	}
	return slices.Contains(a.Choices, text) || (a.Also != "" && text == a.Also)
}

func isDigits(v any) bool {
	text, _ := v.(string)
	_, err := strconv.ParseUint(text, 10, 63)
	return err == nil
}

// NotInteger returns RabbitMQ's term for a value that should be an integer.
func NotInteger(v any) string { return fmt.Sprintf(`"expected integer, got %s"`, Type(v)) }

// Unacceptable returns RabbitMQ's term for a value of the wrong type.
func Unacceptable(v any) string { return fmt.Sprintf("{unacceptable_type,%s}", Type(v)) }
