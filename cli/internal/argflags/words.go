package argflags

import (
	"maps"
	"slices"
	"strings"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"github.com/mirrormq/mirrormq/internal/model/catalogue"
	"github.com/mirrormq/mirrormq/internal/wire/amqpjson"
)

// ParseObject reads a JSON object as a table. The second result is false if the text is no object.
func ParseObject(text string) (amqp091.Table, bool) {
	parsed, err := ParseTable("", []string{"object:=" + text})
	table, is := parsed["object"].(amqp091.Table)
	return table, is && err == nil
}

// PolicyWords returns the flags from which Policy.Read makes the table. The words are not quoted for a shell.
func PolicyWords(table amqp091.Table) (words []string) {
	rest := maps.Clone(table)
	for _, f := range Policy.flags() {
		if written := f.words(table[f.key]); written != nil {
			words = append(words, written...)
			delete(rest, f.key)
		}
	}
	return append(words, argWords(rest)...)
}

// OverrideWords is like PolicyWords, for the flags of "queue set".
func OverrideWords(table amqp091.Table) []string {
	var off []string
	rest := maps.Clone(table)
	for _, key := range slices.Sorted(maps.Keys(table)) {
		if table[key] == false {
			off = append(off, "--off", key)
			delete(rest, key)
		}
	}
	return append(PolicyWords(rest), off...)
}

// words returns the flag with the value, or nil if the flag can't express the value.
func (f *boundFlag) words(value any) []string {
	kind := f.Kind
	switch v := value.(type) {
	case bool:
		if kind == catalogue.Boolean && v {
			return []string{"--" + f.Flag}
		}
	case int64:
		if kind.IsNumber() && f.checkRange(v) == nil {
			return flagWords(f.Flag, f.format(v))
		}
	case string:
		if !kind.IsNumber() && kind != catalogue.Boolean && f.checkText(v) == nil {
			return flagWords(f.Flag, v)
		}
	}
	return nil
}

// argWords returns the --arg flags from which ParseTable makes the table.
func argWords(table amqp091.Table) (words []string) {
	for _, name := range slices.Sorted(maps.Keys(table)) {
		text, isText := table[name].(string)
		if !isText {
			name, text = name+":", string(amqpjson.API.AppendValue(nil, table[name]))
		}
		words = append(words, flagWords("arg", name+"="+text)...)
	}
	return words
}

// flagWords returns a flag with its value. A value that looks like a flag is joined to its flag.
func flagWords(flag, value string) []string {
	if strings.HasPrefix(value, "-") {
		return []string{"--" + flag + "=" + value}
	}
	return []string{"--" + flag, value}
}
