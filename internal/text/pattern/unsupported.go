package pattern

import (
	"fmt"
	"strings"
)

// construct is a part of PCRE, the syntax of RabbitMQ's patterns, that RE2 lacks.
type construct struct {
	starts  string // the texts that begin it, with spaces between them
	refusal string
	// example uses the construct. rewritten selects the same names without it.
	example, rewritten string
}

var constructs = [...]construct{
	{`(?= (?!`, "a lookahead can only be at the beginning of the expression or of an alternative", `^jobs(?!.*_error)`, `^(?!jobs.*_error)jobs`},
	{`(?<= (?<!`, "a lookbehind is not supported", `.*(?<!_error)$`, `^(?!.*_error$).*`},
	{`\1 \2 \3 \4 \5 \6 \7 \8 \9 \g \k (?P=`, "a backreference is not supported", `^(eu|us)\.\1$`, `^(eu\.eu|us\.us)$`},
	{`(?>`, "an atomic group is not supported", `^(?>eu|us)\.`, `^(?:eu|us)\.`},
	{`*+ ++ ?+`, "a possessive quantifier is not supported", `^\w++\.`, `^\w+\.`},
	{`(?(`, "a condition is not supported", `^(eu)?(?(1)\.a|b)$`, `^(eu\.a|b)$`},
	{`(?R (?& (?P> (?0 (?1 (?2 (?3 (?4 (?5 (?6 (?7 (?8 (?9`, "a call of a group is not supported", `^(\d+)\.(?1)$`, `^\d+\.\d+$`},
	{`(?|`, "a branch reset is not supported", `^(?|eu|us)\.`, `^(?:eu|us)\.`},
	{`(?#`, "a comment is not supported", `^eu(?#Europe)`, `^eu`},
	{`(?x (?ix`, "the flag x is not supported", `(?x)^ eu`, `^eu`},
	{`\Z`, `the anchor \Z is not supported`, `_error\Z`, `_error$`},
	{`\h`, `the class \h is not supported`, `a\hb`, `a[ \t]b`},
}

// findUnsupported explains the first construct of text that RE2 lacks. It returns nil if there is none.
// REQUIRES: RE2 has refused the text. Some of the starts also begin valid syntax, such as the octal \101.
func findUnsupported(text string) (err error) {
	for at := 0; at < len(text) && err == nil; at++ {
		err = explainStart(text[at:])
		switch {
		case strings.HasPrefix(text[at:], `\Q`):
			quoted, _, _ := strings.Cut(text[at:], `\E`)
			at += len(quoted) + 1
		case text[at] == '\\':
			at++
		case text[at] == '[':
			at = classEnd(text, at)
		}
	}
	return err
}

// explainStart returns the refusal of the construct that text begins with, or nil.
func explainStart(text string) error {
	for i := range constructs {
		c := &constructs[i]
		for start := range strings.FieldsSeq(c.starts) {
			if strings.HasPrefix(text, start) {
				return fmt.Errorf("%s, at `%.40s`: instead of `%s`, write `%s`", c.refusal, text, c.example, c.rewritten)
			}
		}
	}
	return nil
}
