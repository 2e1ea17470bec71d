package selector

import (
	"errors"
	"unicode/utf8"
)

// maxLikeBytes bounds the time of LIKE, whose result is unknown for a longer value.
const maxLikeBytes = 128 << 10

// pattern is the automaton of a LIKE. State n means that the first n steps of the pattern have matched,
// where a step is a byte or an underscore. The automaton is in many states at once, one bit for each,
// so it never backtracks (CVE-2026-67240). A byte of text costs one round for every 64 steps.
type pattern struct {
	words []stateWord
	last  int // the state that accepts
}

// stateWord holds 64 states.
type stateWord struct {
	active     uint64
	advance    [256]uint64 // the states that each byte moves to the next state
	percent    uint64      // the states that follow a %, and stay active on any byte
	underscore uint64      // the states that follow a _, and stay active for the rest of its character
}

// compilePattern takes -1 for no escape character. REQUIRES: source is UTF-8.
func compilePattern(source string, escape rune) (*pattern, error) {
	p := &pattern{words: make([]stateWord, len(source)/64+1)}
	escaped := false
	for _, c := range source {
		switch {
		case isControl(c):
			return nil, errors.New("the pattern has a control character")
		case c == escape && !escaped:
			escaped = true
			continue
		case c == '%' && !escaped:
			p.words[p.last/64].percent |= 1 << (p.last % 64)
		case c == '_' && !escaped:
			for b := range 256 {
				if utf8.RuneStart(byte(b)) {
					p.words[p.last/64].advance[b] |= 1 << (p.last % 64)
				}
			}
			p.last++
			p.words[p.last/64].underscore |= 1 << (p.last % 64)
		default:
			for _, b := range []byte(string(c)) {
				p.words[p.last/64].advance[b] |= 1 << (p.last % 64)
				p.last++
			}
		}
		escaped = false
	}
	if escaped {
		return nil, errors.New("the pattern ends with its escape character")
	}
	return p, nil
}

func (p *pattern) match(v value) value {
	if v.kind != text || len(v.text) > maxLikeBytes {
		return value{}
	}
	for i := range p.words {
		p.words[i].active = 0
	}
	p.words[0].active = 1
	for _, b := range v.text {
		var carry uint64
		for i := range p.words {
			w := &p.words[i]
			stay, moved := w.percent, w.active&w.advance[b]
			if !utf8.RuneStart(b) {
				stay |= w.underscore
			}
			w.active, carry = w.active&stay|moved<<1|carry, moved>>63
		}
	}
	return booleanOf(p.words[p.last/64].active>>(p.last%64)&1 == 1)
}

func isControl(c rune) bool { return c < ' ' || c == 0x7f }
