package selector

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/mirrormq/mirrormq/internal/wire/amqp10"
)

// RabbitMQ's limits. Each level of nesting takes a token, so maxTokens bounds the recursion too.
const (
	maxCharacters = 4096
	maxTokens     = 200
)

// reserved lists the words that are no identifiers, in any mix of upper and lower case.
const reserved = " AND OR NOT LIKE IN IS NULL ESCAPE TRUE FALSE EXISTS LOWER UPPER LEFT RIGHT SUBSTRING UTC DATE "

// parser compiles SQL by recursive descent. Its methods go from the weakest operator to the strongest.
type parser struct {
	in     *slots
	source string
	token  string // the current token; empty at the end, and after an error
	start  int    // the token's offset in source
	tokens int
	err    error // the first error. After it, the methods return expressions that nobody may call
}

func parseSQL(in *slots, body amqp10.Value) (expression, error) {
	if body.Kind != amqp10.String || !utf8.Valid(body.Bytes) {
		return nil, errors.New("the value must be a string in UTF-8")
	}
	if n := utf8.RuneCount(body.Bytes); n > maxCharacters {
		return nil, fmt.Errorf("the expression has %d characters, and the limit is %d", n, maxCharacters)
	}
	p := &parser{in: in, source: string(body.Bytes)}
	p.next()
	condition := p.or()
	if p.token != "" {
		p.fail("expected an operator or the end")
	}
	return condition, p.err
}

func (p *parser) fail(reason string) {
	if p.err == nil {
		place := "the end"
		if p.start < len(p.source) {
			place = fmt.Sprintf("character %d (%.20q)", utf8.RuneCountInString(p.source[:p.start])+1, p.source[p.start:])
		}
		p.err, p.token = fmt.Errorf("at %s: %s", place, reason), ""
	}
}

func (p *parser) next() {
	p.start, p.token = span(p.source, p.start+len(p.token), spaces), ""
	if p.err != nil || p.start == len(p.source) {
		return
	}
	p.token = p.source[p.start:][:tokenLength(p.source[p.start:])]
	if p.tokens++; p.tokens > maxTokens {
		p.fail(fmt.Sprintf("the expression has more than %d tokens", maxTokens))
	} else if p.token == "" {
		p.fail("the quote or bracket is not closed")
	}
}

// accept skips the current token if it is one of the given ones.
func (p *parser) accept(tokens ...string) bool {
	found := slices.Contains(tokens, p.token)
	if found {
		p.next()
	}
	return found
}

func (p *parser) expect(token string) {
	if !p.accept(token) {
		p.fail("expected " + token)
	}
}

func (p *parser) or() expression {
	e := p.and()
	for p.accept("OR") {
		e = connect(e, p.and(), true)
	}
	return e
}

func (p *parser) and() expression {
	e := p.predicate()
	for p.accept("AND") {
		e = connect(e, p.predicate(), false)
	}
	return e
}

func (p *parser) predicate() expression {
	if p.accept("NOT") {
		return not(p.predicate())
	}
	e := p.sum()
	operator := p.token
	if p.accept("=", "<>", "!=", "<", "<=", ">", ">=") {
		return binary(operator, e, p.sum(), compare)
	}
	is := p.accept("IS")
	negated := p.accept("NOT")
	switch {
	case is:
		p.expect("NULL")
		e = isNull(e)
	case p.accept("IN"):
		e = p.list(e)
	case p.accept("LIKE"):
		e = p.like(e)
	case negated:
		p.fail("expected IN or LIKE")
	}
	if negated {
		return not(e)
	}
	return e
}

// list reads the rest of an IN. As in RabbitMQ, an unknown element merely differs from the subject.
func (p *parser) list(subject expression) expression {
	p.expect("(")
	elements := []expression{p.sum()}
	for p.accept(",") {
		elements = append(elements, p.sum())
	}
	p.expect(")")
	return func() value {
		v := subject()
		if v.kind == unknown {
			return v
		}
		return booleanOf(slices.ContainsFunc(elements, func(e expression) bool { return compare("=", v, e()).is(true) }))
	}
}

func (p *parser) like(subject expression) expression {
	start := p.start
	source, escape := p.quoted(), rune(-1)
	if p.accept("ESCAPE") {
		if characters := []rune(p.quoted()); len(characters) == 1 {
			escape = characters[0]
		} else {
			p.start = start
			p.fail("ESCAPE must name one character")
		}
	}
	pattern, err := compilePattern(source, escape)
	if err != nil {
		p.start = start
		p.fail(err.Error())
	}
	return func() value { return pattern.match(subject()) }
}

func (p *parser) quoted() string {
	if !isString(p.token) {
		p.fail("expected a string")
		return ""
	}
	defer p.next()
	return unquote(p.token)
}

func (p *parser) sum() expression {
	e := p.product()
	for operator := p.token; p.accept("+", "-"); operator = p.token {
		e = binary(operator, e, p.product(), calculate)
	}
	return e
}

func (p *parser) product() expression {
	e := p.operand()
	for operator := p.token; p.accept("*", "/", "%"); operator = p.token {
		e = binary(operator, e, p.operand(), calculate)
	}
	return e
}

func (p *parser) operand() (e expression) {
	switch token := p.token; {
	case p.accept("+", "-"):
		return binary(token, constant(integerOf(false, 0)), p.operand(), calculate)
	case p.accept("("):
		e = p.or()
		p.expect(")")
		return e
	case p.accept("TRUE", "FALSE"):
		return constant(booleanOf(token == "TRUE"))
	case p.accept("UTC"):
		p.expect("(")
		p.expect(")")
		return func() value { return integerOf(false, uint64(time.Now().UnixMilli())) }
	case isString(token):
		return constant(textOf([]byte(p.quoted())))
	case span(token, 0, digits) > 0:
		v, err := parseNumber(token)
		e = constant(v)
		if err != nil {
			p.fail(err.Error())
		}
	case span(token, 0, letters) > 0:
		e = p.identifier()
	case strings.HasPrefix(token, "["):
		e = p.in.applicationProperty(unquote(token))
		if strings.ContainsFunc(token, isControl) {
			p.fail("the name has a control character")
		}
	default:
		p.fail("expected a value")
	}
	p.next()
	return e
}

// identifier returns the slot that the current token names.
func (p *parser) identifier() expression {
	in := p.in // The result must not keep the parser alive.
	section, name, qualified := strings.Cut(p.token, ".")
	switch {
	case strings.Contains(reserved, " "+strings.ToUpper(p.token)+" "):
		p.fail("the word is reserved: write keywords in upper case, and such a name in brackets")
		return nil
	case !qualified:
		return in.applicationProperty(p.token)
	case (section == "a" || section == "application_properties") && span(name, 0, letters) > 0 && !strings.Contains(name, "."):
		return in.applicationProperty(name)
	case (section == "h" || section == "header") && name == "priority":
		return func() value { return in.priority }
	case section == "p" || section == "properties":
		for i, field := range properties {
			if strings.ReplaceAll(field.name, "-", "_") == name {
				return in.property(i)
			}
		}
	}
	p.fail("a filter can't read this field")
	return nil
}
