package command

import (
	"os"
	"strings"

	"github.com/mirrormq/mirrormq/cli/internal/ui"
)

// typedWord is the last word of a line as it was typed.
type typedWord struct {
	raw        string
	quote      byte // the quote that is still open (' or "), or 0 for none
	redirected bool // the word is the target of a redirection: > word
}

// splitLine splits a command line into words like a shell, but handles only quotes, backslashes and
// exported variables. Nothing is executed. The last word is the one at the cursor, and may be
// empty.
func splitLine(line string) ([]string, typedWord) {
	var words []string
	var word strings.Builder
	last, begun := typedWord{}, 0
	redirecting := false
	end := func(at int) {
		if word.Len() > 0 || at > begun {
			if !last.redirected {
				words = append(words, word.String())
			}
			redirecting = false
		}
		word.Reset()
	}
	for i := 0; i < len(line); i++ {
		char := line[i]
		switch {
		case last.quote == 0 && (char == ' ' || char == '\t' || char == '\n'):
			end(i)
			begun, last.redirected = i+1, redirecting
		case last.quote == 0 && (char == '>' || char == '<'):
			if strings.Trim(word.String(), "12&") != "" {
				end(i)
			}
			word.Reset()
			begun, last.redirected, redirecting = i+1, true, true
		case last.quote == 0 && (char == '\'' || char == '"'):
			last.quote = char
		case char == last.quote && last.quote != 0:
			last.quote = 0
		case char == '\\' && last.quote != '\'' && i+1 < len(line):
			i++
			word.WriteByte(line[i])
		case char == '$' && last.quote != '\'':
			name := variableAt(line[i+1:])
			if name == "" {
				word.WriteByte(char)
			}
			word.WriteString(os.Getenv(strings.Trim(name, "{}")))
			i += len(name)
		default:
			word.WriteByte(char)
		}
	}
	last.raw = line[begun:]
	return append(words, word.String()), last
}

// variableAt returns the variable name at the start of text, including any braces.
func variableAt(text string) string {
	if strings.HasPrefix(text, "{") {
		return text[:strings.IndexByte(text, '}')+1]
	}
	end := strings.IndexFunc(text, func(r rune) bool {
		return r != '_' && (r < '0' || r > '9') && (r < 'a' || r > 'z') && (r < 'A' || r > 'Z')
	})
	if end < 0 {
		return text
	}
	return text[:end]
}

// complete returns the escaped string that bash must insert to turn the word into the given text.
// The last argument is the suffix of the word that bash overwrites. Bash does not always overwrite
// the whole word: it completes only the part after the last ":" or "=".
func (w *typedWord) complete(text, replaced string) string {
	kept, _ := splitLine(strings.TrimSuffix(w.raw, replaced))
	text = strings.TrimPrefix(text, kept[0])
	switch w.quote {
	case '\'':
		return strings.ReplaceAll(text, "'", `'\''`)
	case '"':
		return strings.NewReplacer(`\`, `\\`, `"`, `\"`, "$", `\$`, "`", "\\`").Replace(text)
	}
	var b strings.Builder
	for _, r := range text {
		if r < 0x80 && ui.ShellWord(string(r)) != string(r) {
			b.WriteByte('\\')
		}
		b.WriteRune(r)
	}
	return b.String()
}
