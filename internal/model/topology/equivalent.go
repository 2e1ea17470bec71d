package topology

import (
	"fmt"
	"math"
	"strconv"
	"strings"
	"time"

	"github.com/mirrormq/mirrormq/internal/model/catalogue"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
)

// IgnoredArguments returns the arguments that a valid redeclaration of a queue or an exchange tries
// to add or change. The existing object keeps its own arguments. An error would break programs that work
// with RabbitMQ or with release 0.2.0.
func IgnoredArguments(existing, wanted amqp.Table) (names []string) {
	for _, a := range catalogue.WarnedOf() {
		if v := wanted[a.Name]; v != nil && !sameArgument(existing[a.Name], v) {
			names = append(names, a.Name)
		}
	}
	return names
}

// CheckQueueEquivalent returns nil if a queue.declare is compatible with the existing queue
// (docs/contributing/behaviours.md 3 and 4). It returns error 405 if the exclusive flag or the owner differs.
// For any other difference it returns error 406, which names the first difference. A passive declare
// uses CheckQueueOwner instead (docs/contributing/behaviours.md 10).
func CheckQueueEquivalent(existing, wanted *Queue) *amqp.Error {
	if existing.Exclusive != wanted.Exclusive || existing.Owner != wanted.Owner {
		return QueueLocked(existing.Vhost, existing.Name)
	}
	what := describe(QueueKind, existing.Vhost, existing.Name)
	// An exclusive queue is never durable, even if declared so.
	durable := func(q *Queue) bool { return q.Durable && !q.Exclusive }
	if e := checkField("durable", what, durable(existing), durable(wanted)); e != nil {
		return e
	}
	if e := checkField("auto_delete", what, existing.AutoDelete, wanted.AutoDelete); e != nil {
		return e
	}
	for _, a := range catalogue.ComparedIn(QueueType(existing.Arguments)) {
		if e := CheckArgument(a.Name, what, existing.Arguments, wanted.Arguments); e != nil {
			return e
		}
	}
	return nil
}

// CheckExchangeEquivalent returns nil if an exchange.declare is compatible with the existing exchange
// (docs/contributing/behaviours.md 3). If not, it returns error 406, which names the first difference.
func CheckExchangeEquivalent(existing, wanted *Exchange) *amqp.Error {
	what := describe(ExchangeKind, existing.Vhost, existing.Name)
	// LavinMQ exports a type with its argument for delays as DelayedKind, and its clients may use either form.
	sameDelayed := existing.Delays() && wanted.Delays() && existing.EffectiveKind() == wanted.EffectiveKind()
	if existing.Kind != wanted.Kind && !sameDelayed {
		return inequivalent("type", what, quoted(wanted.Kind), quoted(existing.Kind))
	}
	if e := checkField("durable", what, existing.Durable, wanted.Durable); e != nil {
		return e
	}
	if e := checkField("auto_delete", what, existing.AutoDelete, wanted.AutoDelete); e != nil {
		return e
	}
	if e := checkField("internal", what, existing.Internal, wanted.Internal); e != nil {
		return e
	}
	if existing.Kind == UpstreamExchangeKind {
		for _, name := range []string{DownstreamIDArgument, "x-max-hops"} {
			if e := CheckArgument(name, what, existing.Arguments, wanted.Arguments); e != nil {
				return e
			}
		}
	}
	return CheckArgument("alternate-exchange", what, existing.Arguments, wanted.Arguments)
}

func inequivalent(name, what, received, current string) *amqp.Error {
	return amqp.PreconditionFailed("inequivalent arg '%s' for %s: received %s but current is %s", name, what, received, current).
		OfKind(amqp.KindInequivalent)
}

func quoted(s string) string { return "'" + s + "'" }

func checkField(name, what string, existing, wanted bool) *amqp.Error {
	if existing == wanted {
		return nil
	}
	return inequivalent(name, what, quoted(strconv.FormatBool(wanted)), quoted(strconv.FormatBool(existing)))
}

// CheckArgument compares an argument as rabbit_misc:assert_args_equivalence does. If both tables
// have the argument, the error shows the two values. If only one has it, the error shows the value
// and its type.
func CheckArgument(name, what string, existing, wanted amqp.Table) *amqp.Error {
	current, has := existing[name]
	received, asks := wanted[name]
	switch {
	case !has && !asks:
		return nil
	case has && asks:
		if sameArgument(current, received) {
			return nil
		}
		return inequivalent(name, what, plainText(received), plainText(current))
	case name == "x-queue-type" && (current == "classic" || received == "classic"):
		return nil
	case has:
		return inequivalent(name, what, "none", typedText(current))
	}
	return inequivalent(name, what, typedText(received), "none")
}

// sameArgument reports whether RabbitMQ considers two fields equal. Two integers or two floats are
// compared regardless of width. Other values must be the same Erlang term.
func sameArgument(a, b any) bool {
	if fa, ok := float(a); ok {
		fb, ok := float(b)
		return ok && fa == fb
	}
	if _, ok := float(b); ok {
		return false
	}
	return string(appendValue(nil, a)) == string(appendValue(nil, b))
}

func float(v any) (float64, bool) {
	switch v := v.(type) {
	case float32:
		return float64(v), true
	case float64:
		return v, true
	}
	return 0, false
}

// plainText formats the value of an argument that both tables have. Like RabbitMQ, it prints the AMQP
// type void as "none".
func plainText(v any) string {
	if v == nil {
		return "none"
	}
	return quoted(erlangText(v))
}

func typedText(v any) string {
	return fmt.Sprintf("the value '%s' of type '%s'", erlangText(v), FieldType(v))
}

// FieldType returns RabbitMQ's name for a field's type.
func FieldType(v any) string {
	switch v.(type) {
	case bool:
		return "bool"
	case int8:
		return "byte"
	case uint8:
		return "unsignedbyte"
	case int16:
		return "short"
	case uint16:
		return "unsignedshort"
	case int32:
		return "signedint"
	case uint32:
		return "unsignedint"
	case int64, int:
		return "long"
	case float32:
		return "float"
	case float64:
		return "double"
	case amqp.Decimal:
		return "decimal"
	case string:
		return "longstr"
	case []byte:
		return "binary"
	case []any:
		return "array"
	case time.Time:
		return "timestamp"
	case amqp.Table:
		return "table"
	}
	return "void"
}

// erlangText prints a field's value as RabbitMQ does in its error texts: strings unchanged, and
// everything else as an Erlang term.
func erlangText(v any) string {
	switch v := v.(type) {
	case string:
		return v
	case []byte:
		return string(v)
	}
	return string(appendTerm(nil, v))
}

// maxTerm is the length at which appendTerm stops printing. An AMQP error text holds only 255 bytes.
const maxTerm = 300

func appendTerm(dst []byte, v any) []byte {
	if len(dst) > maxTerm {
		return dst
	}
	if n, ok := amqp.Integer(v); ok {
		return strconv.AppendInt(dst, n, 10)
	}
	switch v := v.(type) {
	case bool:
		return strconv.AppendBool(dst, v)
	case string:
		return append(append(append(dst, `<<"`...), v...), `">>`...)
	case []byte:
		return appendTerm(dst, string(v))
	case time.Time:
		return strconv.AppendInt(dst, v.Unix(), 10)
	case float32:
		return appendFloatTerm(dst, float64(v))
	case float64:
		return appendFloatTerm(dst, v)
	case amqp.Decimal:
		return fmt.Appendf(dst, "{%d,%d}", v.Scale, v.Value)
	case []any:
		dst = append(dst, '[')
		for i, e := range v {
			if i > 0 {
				dst = append(dst, ',')
			}
			dst = append(append(append(dst, '{'), FieldType(e)...), ',')
			dst = append(appendTerm(dst, e), '}')
		}
		return append(dst, ']')
	case amqp.Table:
		dst = append(dst, '[')
		for i, name := range sortedKeys(v) {
			if i > 0 {
				dst = append(dst, ',')
			}
			dst = appendTerm(append(dst, '{'), name)
			dst = append(append(append(dst, ','), FieldType(v[name])...), ',')
			dst = append(appendTerm(dst, v[name]), '}')
		}
		return append(dst, ']')
	}
	return append(dst, "undefined"...)
}

// appendFloatTerm prints a float as Erlang does, with at least one digit after the point. It uses
// an exponent if that is shorter, or if the magnitude is 2^53 or more.
func appendFloatTerm(dst []byte, f float64) []byte {
	if math.IsInf(f, 0) || math.IsNaN(f) { // Erlang has no such floats
		return append(dst, "undefined"...)
	}
	plain := strconv.FormatFloat(f, 'f', -1, 64)
	if !strings.Contains(plain, ".") {
		plain += ".0"
	}
	mantissa, exponent, _ := strings.Cut(strconv.FormatFloat(f, 'e', -1, 64), "e")
	if !strings.Contains(mantissa, ".") {
		mantissa += ".0"
	}
	sign := ""
	if exponent[0] == '-' {
		sign = "-"
	}
	scientific := mantissa + "e" + sign + strings.TrimLeft(exponent[1:], "0")
	if f != 0 && (len(scientific) < len(plain) || math.Abs(f) >= 1<<53) {
		return append(dst, scientific...)
	}
	return append(dst, plain...)
}
