package selector

import (
	"math"
	"math/rand/v2"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/mirrormq/mirrormq/internal/wire/amqp10"
)

type symbol string

func encode(b []byte, values ...any) []byte {
	for _, v := range values {
		switch v := v.(type) {
		case nil:
			b = amqp10.AppendNull(b)
		case bool:
			b = amqp10.AppendBool(b, v)
		case int:
			b = amqp10.AppendLong(b, int64(v))
		case int64:
			b = amqp10.AppendTimestamp(b, v)
		case uint32:
			b = amqp10.AppendUint(b, v)
		case uint64:
			b = amqp10.AppendUlong(b, v)
		case float32:
			b = amqp10.AppendFloat(b, math.Float32bits(v))
		case float64:
			b = amqp10.AppendDouble(b, math.Float64bits(v))
		case string:
			b = amqp10.AppendString(b, v)
		case symbol:
			b = amqp10.AppendSymbol(b, string(v))
		case []byte:
			b = amqp10.AppendBinary(b, v)
		case []any:
			out, start := amqp10.BeginCompound(b)
			b = amqp10.EndList(encode(out, v...), start, len(v))
		case pairs:
			out, start := amqp10.BeginCompound(b)
			b = amqp10.EndMap(encode(out, v...), start, len(v)/2)
		}
	}
	return b
}

type pairs []any

func described(descriptor, body any) []byte { return encode([]byte{0}, descriptor, body) }
func sql(source string) []byte              { return described(uint64(0x120), source) }
func fields(entries ...any) []byte          { return described(uint64(0x173), pairs(entries)) }
func keys(entries ...any) []byte            { return described(uint64(0x174), pairs(entries)) }

func order() []byte {
	return slices.Concat(
		described(uint64(amqp10.SectionHeader), []any{true, uint32(7)}),
		described(uint64(amqp10.SectionProperties), []any{uint64(math.MaxUint64), []byte("Bob"), "to", "order.new", "back",
			"&id", symbol("text/plain"), symbol("gzip"), int64(1) << 50, int64(1000), "g", uint32(9), "rg"}),
		described(uint64(amqp10.SectionApplicationProperties), pairs{"n", 5, "minus", -7, "f", 2.5, "half", float32(0.5), "yes", true,
			"s", "it's 5%", "a [b]", "é☃", "nothing", nil, "nan", math.NaN(), "list", []any{1}, "date", 1}))
}

func message(t *testing.T, encoded []byte) *amqp10.Message {
	t.Helper()
	m := new(amqp10.Message)
	if !m.Parse(encoded) {
		t.Fatalf("the message %x is malformed", encoded)
	}
	return m
}

// parse overwrites the filter afterwards, so that every test notices a result that aliases it.
func parse(t *testing.T, filter []byte) (Selector, bool, error) {
	t.Helper()
	v, _, ok := amqp10.Cut(filter)
	if !ok {
		t.Fatalf("the filter %x is malformed", filter)
	}
	defer clear(filter)
	return Parse(v)
}

func check(t *testing.T, filter []byte, m *amqp10.Message, want bool) {
	t.Helper()
	s, known, err := parse(t, slices.Clone(filter))
	if !known || err != nil {
		t.Errorf("%.200q: known is %v and the error is %v, want a selector", filter, known, err)
	} else if s(m) != want {
		t.Errorf("%.200q: got %v, want %v", filter, !want, want)
	} else if n := testing.AllocsPerRun(5, func() { s(m) }); n != 0 {
		t.Errorf("%.200q: %v allocations, want none", filter, n)
	}
}

var (
	trueConditions = []string{
		"yes", "n = 5.0", "n<>4", "n != '5'", "n >= 5", "n <= 5", "minus < -6", "minus < n", "f > half", "half = 0.5", "yes <> FALSE",
		"s = 'it''s 5%'", `s = "it's 5%"`, "s > 'it'", "[a [[b]]] = 'é☃'", "[date] = a.date", "application_properties.n\t=\n5",
		"h.priority = 7", "header.priority = 7", "p.user_id = 0x426F62", "properties.user_id = 'Bob'", "p.to = 'to'",
		"p.reply_to = 'back'", "p.content_type = 'text/plain'", "p.group_sequence % 2 = 1", "p.reply_to_group_id = 'rg'",
		"p.absolute_expiry_time > UTC()", "UTC() > 1.7E12", "p.creation_time = 1.0E+3", "p.message_id = 18446744073709551615",
		"p.message_id - 1 < p.message_id", "p.message_id + 1 > 1.8E19", "p.message_id * -2 < -3.6E19",
		"1 + 2 * 3 = 7", "(1 + 2) * 3 = 9", "n-2-1 = 2", "n / 2 = f", "minus % 4 = -3", "7 % -4 = 3", "n + minus = -2", "f - n = -f",
		"minus * minus = +49", "minus - 1 = -8", "-0 = 0", "f * 2 = n",
		"n IN (1, 'x', f * 2)", "n NOT IN (1, missing)", "missing IS NULL", "nothing IS NULL", "n IS NOT NULL",
		"missing OR yes", "yes OR missing", "yes OR yes AND FALSE", "NOT n = 4 AND yes",
		"p.subject LIKE 'order.%'", "s LIKE '%5!%' ESCAPE '!'", "s LIKE 'iit%' ESCAPE 'i'", "[a [[b]]] LIKE '__'", "s NOT LIKE '%5☃_' ESCAPE '☃'",
	}
	falseConditions = []string{
		"n = '5'", "n < '6'", "n < 5", "n > 5", "n <> 5", "yes = 1", "yes > FALSE", "yes >= TRUE", "p.message_id = 18446744073709551614",
		"missing AND FALSE", "FALSE AND missing", "FALSE OR FALSE", "n IN (4, 6)", "s LIKE 'IT%'", "n IS NULL", "NOT yes AND FALSE",
	}
	unknownConditions = []string{
		"n", "missing = missing", "missing <> 1", "missing AND yes", "yes AND n", "missing OR FALSE", "missing IN (1)", "n LIKE '5'",
		"n / 0 = 1", "0 / 0 = 1", "n % 0 = 1", "f % 2 = 1", "s + s = 1", "+s = s", "1.0E308 * 10 > 0", "nan = 1", "list = 1",
	}
)

func TestAConditionIsTrueOrFalseOrUnknown(t *testing.T) {
	m := message(t, order())
	for _, source := range slices.Concat(trueConditions, falseConditions, unknownConditions) {
		check(t, sql(source), m, slices.Contains(trueConditions, source))
		check(t, sql("NOT ("+source+")"), m, slices.Contains(falseConditions, source))
	}
}

func TestAllEntriesOfAPropertiesFilterMustMatch(t *testing.T) {
	m, subject := message(t, order()), symbol("subject")
	for _, filter := range [][]byte{
		fields(subject, "order.new", symbol("user-id"), []byte("Bob"), symbol("creation-time"), int64(1000)),
		fields(subject, "&p:order"), fields(subject, "&s:.new"), fields(symbol("correlation-id"), "&&id"),
		fields(symbol("message-id"), uint64(math.MaxUint64)), fields(symbol("content-encoding"), symbol("gzip")),
		keys("n", 5.0, "yes", true, "s", "&p:"), keys("n", nil),
		described(symbol("amqp:properties-filter"), pairs{symbol("group-id"), "g"}),
		described(symbol("amqp:application-properties-filter"), pairs{"n", 5}),
		described(symbol("amqp:sql-filter"), "yes"),
	} {
		check(t, filter, m, true)
	}
	for _, filter := range [][]byte{
		fields(subject, "order"), fields(subject, "&s:order"), fields(subject, "&p:.new"), fields(symbol("content-type"), symbol("&p:text")),
		keys("n", 5, "yes", false), keys("yes", false, "n", 5), keys("n", "&p:"), keys("missing", nil),
	} {
		check(t, filter, m, false)
	}
}

func TestASelectorForgetsThePreviousMessage(t *testing.T) {
	s, _, _ := parse(t, sql("n IS NULL AND p.to IS NULL AND h.priority = 4"))
	if s(message(t, order())) || !s(message(t, nil)) {
		t.Error("want only the message without sections to be selected")
	}
}

func TestOtherDescriptorsAreUnknown(t *testing.T) {
	for _, filter := range [][]byte{
		described(symbol("rabbitmq:stream-filter"), "x"), described(uint32(0x120), "yes"), encode(nil, []any{uint64(0x120), "yes"}),
	} {
		if s, known, err := parse(t, slices.Clone(filter)); s != nil || known || err != nil {
			t.Errorf("%q: known is %v and the error is %v, want neither", filter, known, err)
		}
	}
}

func TestAnErrorSaysWhatIsWrongAndWhere(t *testing.T) {
	for _, c := range []struct {
		filter []byte
		want   string
	}{
		{sql(""), "amqp:sql-filter: at the end: expected a value"},
		{sql("'é' = 1 and b"), `character 9 ("and b"): expected an operator`},
		{sql("a = 1 = 1"), "character 7"}, {sql("a == 1"), "character 3"}, {sql("é"), "expected a value"},
		{sql("(a"), "expected )"}, {sql("a IN ()"), "expected a value"}, {sql("a IS 1"), "expected NULL"}, {sql("a NOT"), "IN or LIKE"},
		{sql("a = 'b''"), "not closed"}, {sql("[a"), "not closed"}, {sql("[a\n]"), "control"}, {sql("a = true"), "reserved"},
		{sql("h.ttl"), "can't read"}, {sql("m.x"), "can't read"}, {sql("p.x"), "can't read"}, {sql("a."), "can't read"},
		{sql("0xA"), "pairs"}, {sql("0x"), "pairs"}, {sql("1.0E999"), "too large"}, {sql("1.2.3"), "malformed"},
		{sql("a LIKE b"), "expected a string"}, {sql("a LIKE '\t'"), "control"}, {sql("a LIKE 'b' ESCAPE 'xy'"), "one character"},
		{sql("a LIKE 'b!' ESCAPE '!'"), `character 8 ("'b!' ESCAPE '!'"): the pattern ends`},
		{sql("'\xff'"), "UTF-8"}, {described(uint64(0x120), 1), "must be a string"},
		{sql(strings.Repeat("NOT ", 200) + "a"), "200 tokens"}, {sql(strings.Repeat("(", 4096)), "200 tokens"},
		{sql("a" + strings.Repeat(" ", 4096)), "4097 characters"},
		{fields(), "must be a map"}, {described(uint64(0x174), "x"), "must be a map"}, {keys("a", make([]byte, 128<<10)), "131072 bytes"},
		{keys(slices.Repeat([]any{"a"}, 34)...), "more than 16"}, {keys("a", 1, "b", "&x"), `entry 2 ("b"): a string that begins with &`},
		{keys(1, 1), "must be a string"}, {keys("a", []any{}), "must be null"}, {fields("to", "x"), "must be a symbol"},
		{fields(symbol("colour"), "x"), "names a field"}, {fields(symbol("to"), 1), "field's type"}, {fields(symbol("message-id"), nil), "field's type"},
	} {
		if s, known, err := parse(t, slices.Clone(c.filter)); s != nil || !known || err == nil || !strings.Contains(err.Error(), c.want) {
			t.Errorf("%.60q: known is %v and the error is %v, want an error with %q", c.filter, known, err, c.want)
		}
	}
}

func TestFiltersWorkAtTheirLimits(t *testing.T) {
	m := message(t, described(uint64(amqp10.SectionApplicationProperties),
		pairs{"s", strings.Repeat("a", maxLikeBytes), "long", strings.Repeat("a", maxLikeBytes+1)}))
	check(t, sql(strings.Repeat("NOT ", 199)+"FALSE"), m, true)
	check(t, sql("s<'"+strings.Repeat("é", 4092)+"'"), m, true)
	check(t, keys(slices.Repeat([]any{"s", nil}, 16)...), m, true)
	// A matcher that backtracks wouldn't finish this one.
	check(t, sql("s NOT LIKE '"+strings.Repeat("%a", 2000)+"b'"), m, true)
	check(t, sql("long LIKE '%' OR long NOT LIKE '%'"), m, false)
}

func TestLikeAgreesWithARegularExpression(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	word := func(alphabet ...string) (s string) {
		for range random.IntN(7) {
			s += alphabet[random.IntN(len(alphabet))]
		}
		return s
	}
	for range 3000 {
		prefix := strings.Repeat("x", random.IntN(2)*(58+random.IntN(8))) // It moves the states across two words.
		source := prefix + word("a", "é", "☃", "%", "%", "_")
		model := regexp.MustCompile("^" + strings.NewReplacer("%", ".*", "_", ".").Replace(source) + "$")
		p, _ := compilePattern(source, -1)
		for range 10 {
			if s := prefix + word("a", "é", "è", "☃"); !p.match(textOf([]byte(s))).is(model.MatchString(s)) {
				t.Fatalf("%q LIKE %q: want %v", s, source, model.MatchString(s))
			}
		}
	}
}

// FuzzParse takes its first input both as an encoded filter and as SQL.
func FuzzParse(f *testing.F) {
	for _, source := range slices.Concat(trueConditions, unknownConditions) {
		f.Add([]byte(source), order())
	}
	f.Add(fields(symbol("subject"), "&p:order"), order())
	f.Add(keys("n", 5, "s", nil), order())
	f.Fuzz(func(t *testing.T, input, encoded []byte) {
		for _, filter := range [][]byte{input, sql(string(input))} {
			v, _, _ := amqp10.Cut(filter)
			s, known, err := Parse(v)
			if (s != nil) != (known && err == nil) {
				t.Fatalf("known is %v and the error is %v, want a selector for exactly the valid filters", known, err)
			}
			if m := new(amqp10.Message); s != nil && m.Parse(encoded) {
				s(m)
			}
		}
	})
}
