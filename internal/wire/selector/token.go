package selector

import (
	"encoding/hex"
	"errors"
	"strconv"
	"strings"
)

const (
	spaces  = " \t\f\n\r"
	digits  = "0123456789"
	letters = "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz"
)

// span returns the end of the run of characters of the set that begins at start.
func span(s string, start int, set string) int { return len(s) - len(strings.TrimLeft(s[start:], set)) }

// tokenLength returns the length of the token that s begins with, or 0 if a quote or a bracket isn't
// closed. A character that begins no token counts as one, which the parser refuses. REQUIRES: s is not empty.
func tokenLength(s string) int {
	switch c := s[0]; {
	case c == '\'' || c == '"':
		return quotedLength(s, c)
	case c == '[':
		return quotedLength(s, ']')
	case strings.HasPrefix(s, "0x"):
		return span(s, 2, digits+"ABCDEFabcdef")
	case span(s, 0, letters) > 0:
		return span(s, 0, letters+digits+"_.")
	case span(s, 0, digits) > 0:
		n := span(s, 0, digits+".")
		if strings.HasPrefix(s[n:], "E") {
			n = span(s, span(s, n+1, "+-"), digits)
		}
		return n
	}
	return max(1, span(s, 0, "<>!="))
}

// quotedLength looks for a closing character that is not doubled.
func quotedLength(s string, closing byte) int {
	for i := 1; i < len(s); i++ {
		if s[i] != closing {
			continue
		}
		if i++; i == len(s) || s[i] != closing {
			return i
		}
	}
	return 0
}

func isString(token string) bool { return span(token, 0, `'"`) > 0 }

// unquote returns the content of a string or of a delimited identifier.
func unquote(token string) string {
	opening, content, closing := token[:1], token[1:len(token)-1], token[len(token)-1:]
	return strings.NewReplacer(opening+opening, opening, closing+closing, closing).Replace(content)
}

// parseNumber reads a token that begins with a digit.
func parseNumber(token string) (value, error) {
	if pairs, ok := strings.CutPrefix(token, "0x"); ok {
		b, err := hex.DecodeString(pairs)
		if err != nil || len(b) == 0 {
			return value{}, errors.New("a binary must have pairs of hexadecimal digits")
		}
		return textOf(b), nil
	}
	if n, err := strconv.ParseUint(token, 10, 64); err == nil {
		return integerOf(false, n), nil
	}
	f, err := strconv.ParseFloat(token, 64)
	if err != nil {
		return value{}, errors.New("the number is malformed or too large")
	}
	return floatOf(f), nil
}
