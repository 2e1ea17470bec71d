package argflags

import (
	"encoding/json"
	"maps"
	"slices"
	"strings"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/mirrormq/mirrormq/internal/model/catalogue"
)

// ParseObject reads a JSON object as a table. The second result is false if the text is no object.
func ParseObject(text string) (amqp.Table, bool) {
	parsed, err := ParseTable("", []string{"object:=" + text})
	table, is := parsed["object"].(amqp.Table)
	return table, is && err == nil
}

// Words returns the flags from which Read makes the table. The words are not quoted for a shell.
func (t Target) Words(table amqp.Table) (words []string) {
	rest := maps.Clone(table)
	for _, f := range t.flags() {
		if written := f.words(table[f.key]); written != nil && !t.lacks(table, f) {
			words = append(words, written...)
			delete(rest, f.key)
		}
	}
	return append(words, TableWords("arg", rest)...)
}

// words returns the flag with the value, or nil if the flag can't express the value.
func (f *boundFlag) words(value any) []string {
	switch kind := f.Kind; v := value.(type) {
	case bool:
		if kind == catalogue.Boolean && v {
			return []string{"--" + f.Flag}
		}
	case int64:
		if kind.IsNumber() && f.checkRange(v) == nil {
			return FlagWords(f.Flag, f.format(v))
		}
	case string:
		if !kind.IsNumber() && kind != catalogue.Boolean && f.checkText(v) == nil {
			return FlagWords(f.Flag, v)
		}
	}
	return nil
}

// TableWords returns the flags from which ParseTable makes the table.
func TableWords(flag string, table amqp.Table) (words []string) {
	for _, name := range slices.Sorted(maps.Keys(table)) {
		text, isText := table[name].(string)
		if !isText {
			encoded, _ := json.Marshal(table[name]) // The value came from JSON.
			name, text = name+":", string(encoded)
		}
		words = append(words, FlagWords(flag, name+"="+text)...)
	}
	return words
}

// FlagWords returns a flag with its value. A value that looks like a flag is joined to its flag.
func FlagWords(flag, value string) []string {
	if strings.HasPrefix(value, "-") {
		return []string{"--" + flag + "=" + value}
	}
	return []string{"--" + flag, value}
}
