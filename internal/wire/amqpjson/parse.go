package amqpjson

import (
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"regexp"
	"strconv"
	"unicode/utf8"

	"github.com/tidwall/gjson"

	"github.com/mirrormq/mirrormq/internal/wire/amqp"
)

// fieldError says which part of a value or a message is wrong.
type fieldError struct {
	Path string // as jq writes it, such as .properties.headers["x-death"][0]
	Err  error
}

// Error implements error.
func (e *fieldError) Error() string { return e.Path + ": " + e.Err.Error() }

// Unwrap returns the cause.
func (e *fieldError) Unwrap() error { return e.Err }

var plainName = regexp.MustCompile(`^[A-Za-z_]\w*$`)

// inField puts a field's name before the path of an error.
func inField(name string, err error) error {
	if err == nil {
		return nil
	}
	if plainName.MatchString(name) {
		return below("."+name, err)
	}
	return below(fmt.Sprintf("[%.60q]", name), err)
}

func below(step string, err error) error {
	if inner, ok := errors.AsType[*fieldError](err); ok {
		return &fieldError{step + inner.Path, inner.Err}
	}
	return &fieldError{step, err}
}

// want returns the error for a value that is not of the described kind.
func want(kind string, got gjson.Result) error {
	if utf8.RuneCountInString(got.Raw) > 40 {
		return fmt.Errorf("want %s, not %.40s…", kind, got.Raw)
	}
	return fmt.Errorf("want %s, not %s", kind, got.Raw)
}

// Parse returns the field value of a plain JSON value and its types, which may be empty. The result has the Go
// types of amqp.Table. Without a type, a number is an int64 if it is written like one, and otherwise a float64.
func Parse(value, types []byte) (any, error) {
	v, t, err := checked(value, types)
	if err != nil {
		return nil, err
	}
	return parseValue(v, t, 1)
}

// ParseTable is like Parse, for a table. It returns nil for no text, for null, and for the [] that PHP and Erlang
// write for an empty table.
func ParseTable(value, types []byte) (amqp.Table, error) {
	if len(value) == 0 {
		return nil, nil
	}
	v, t, err := checked(value, types)
	if err != nil {
		return nil, err
	}
	return parseOptionalTable(v, t)
}

// checked verifies the syntax of both parts of a value, because gjson assumes valid JSON.
func checked(value, types []byte) (v, t gjson.Result, err error) {
	switch {
	case !utf8.Valid(value), !utf8.Valid(types):
		return v, t, errors.New("not UTF-8 text")
	case !json.Valid(value), len(types) > 0 && !json.Valid(types):
		return v, t, errors.New("not JSON")
	}
	return gjson.ParseBytes(value), gjson.ParseBytes(types), nil
}

// isAbsent reports whether an optional object is missing, null or [].
func isAbsent(v gjson.Result) bool {
	return v.Type == gjson.Null || (v.IsArray() && len(v.Array()) == 0)
}

func parseOptionalTable(v, types gjson.Result) (amqp.Table, error) {
	switch {
	case isAbsent(v):
		return nil, nil
	case !v.IsObject():
		return nil, want("an object", v)
	}
	return parseTable(v, types, 0)
}

// parseValue reads a value whose members, if it has any, are at the given depth.
func parseValue(v, types gjson.Result, depth int) (any, error) {
	switch {
	case types.Type == gjson.String:
		return parseTyped(v, types.Str)
	case types.Type != gjson.Null && types.Type != gjson.JSON:
		return nil, want("the name of a type", types)
	case v.Type == gjson.String:
		return Unescape(v.Str), nil
	case v.Type == gjson.Number:
		if n, ok := plainInteger(v.Raw); ok {
			return n, nil
		}
		return parseDouble(v, "")
	case v.Type != gjson.JSON:
		return v.Value(), nil // null or a boolean
	case depth > amqp.MaxTableDepth:
		return nil, fmt.Errorf("nested deeper than %d", amqp.MaxTableDepth)
	case v.IsObject():
		return parseTable(v, types, depth)
	}
	return parseArray(v, types, depth)
}

// parseTable ignores the type of a name that the table lacks, so that deleting a field takes one edit.
func parseTable(v, types gjson.Result, depth int) (table amqp.Table, err error) {
	table = amqp.Table{}
	typeOf := make(map[string]gjson.Result)
	if types.IsObject() {
		types.ForEach(func(key, t gjson.Result) bool {
			typeOf[key.Str] = t
			return true
		})
	}
	v.ForEach(func(key, field gjson.Result) bool {
		name := Unescape(key.Str)
		if len(name) > math.MaxUint8 {
			err = fmt.Errorf("the name has %d bytes, but at most %d are allowed", len(name), math.MaxUint8)
		} else {
			table[name], err = parseValue(field, typeOf[key.Str], depth+1)
		}
		err = inField(key.Str, err)
		return err == nil
	})
	return table, err
}

func parseArray(v, types gjson.Result, depth int) (array []any, err error) {
	var typeOf []gjson.Result
	if types.IsArray() {
		typeOf = types.Array()
	}
	elements := v.Array()
	array = make([]any, len(elements))
	for i, element := range elements {
		var t gjson.Result
		if i < len(typeOf) {
			t = typeOf[i]
		}
		if array[i], err = parseValue(element, t, depth+1); err != nil {
			return nil, below("["+strconv.Itoa(i)+"]", err)
		}
	}
	return array, nil
}
