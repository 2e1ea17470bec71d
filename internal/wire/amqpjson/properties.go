package amqpjson

import (
	"errors"
	"fmt"
	"math"
	"strconv"

	"github.com/tidwall/gjson"

	"github.com/mirrormq/mirrormq/internal/wire/amqp"
)

// textNames holds the names of the properties that are strings, in the order of texts.
var textNames = [...]string{
	"app_id", "cluster_id", "content_encoding", "content_type", "correlation_id", "expiration", "message_id", "reply_to", "type", "user_id",
}

// textFlags holds the flags of the same properties.
var textFlags = [len(textNames)]uint16{
	amqp.FlagAppID, amqp.FlagClusterID, amqp.FlagContentEncoding, amqp.FlagContentType, amqp.FlagCorrelationID,
	amqp.FlagExpiration, amqp.FlagMessageID, amqp.FlagReplyTo, amqp.FlagType, amqp.FlagUserID,
}

func texts(p *amqp.Properties) [len(textNames)]*string {
	return [...]*string{
		&p.AppID, &p.ClusterID, &p.ContentEncoding, &p.ContentType, &p.CorrelationID,
		&p.Expiration, &p.MessageID, &p.ReplyTo, &p.Type, &p.UserID,
	}
}

// AppendProperties appends the properties that are present, as an object.
func (s Style) AppendProperties(dst []byte, p *amqp.Properties) []byte {
	dst = append(dst, '{')
	for i, text := range texts(p) {
		if *text != "" || p.Present&textFlags[i] != 0 {
			dst = append(appendText(appendKey(dst, textNames[i]), *text), ',')
		}
	}
	if p.DeliveryMode != 0 || p.Present&amqp.FlagDeliveryMode != 0 {
		dst = appendNumber(dst, "delivery_mode", int64(p.DeliveryMode))
	}
	if p.Priority != 0 || p.Present&amqp.FlagPriority != 0 {
		dst = appendNumber(dst, "priority", int64(p.Priority))
	}
	if !p.Timestamp.IsZero() {
		dst = appendNumber(dst, "timestamp", p.Timestamp.Unix())
	}
	if len(p.Headers) > 0 || p.Present&amqp.FlagHeaders != 0 {
		dst = s.AppendValue(appendKey(dst, "headers"), p.Headers)
	}
	return closeWith(dst, '}')
}

// AppendPropertyTypes is like AppendTypes, for the JSON of AppendProperties.
func (s Style) AppendPropertyTypes(dst []byte, p *amqp.Properties) []byte {
	start := len(dst)
	dst = append(dst, '{')
	if !isSafe(p.Timestamp.Unix()) {
		dst = s.appendNamedTypes(dst, "timestamp", p.Timestamp)
	}
	dst = s.appendNamedTypes(dst, "headers", p.Headers)
	if len(dst) == start+1 {
		return dst[:start]
	}
	return closeWith(dst, '}')
}

// appendKey begins a member of an object. REQUIRES: the name needs no escapes.
func appendKey(dst []byte, name string) []byte {
	return append(append(append(dst, '"'), name...), '"', ':')
}

// appendNumber appends a member of an object, and a comma.
func appendNumber(dst []byte, name string, n int64) []byte {
	return append(strconv.AppendInt(appendKey(dst, name), n, 10), ',')
}

// ParseProperties is like Parse, for the JSON of AppendProperties and AppendPropertyTypes.
func ParseProperties(value, types []byte) (p amqp.Properties, err error) {
	v, t, err := checked(value, types)
	if err != nil {
		return p, err
	}
	parsed, err := parsePropertyTypes(t)
	if err != nil {
		return p, err
	}
	err = parseProperties(&p, v, parsed)
	return p, err
}

// propertyTypes holds the types of the two properties that can have any.
type propertyTypes struct{ headers, timestamp gjson.Result }

func parsePropertyTypes(v gjson.Result) (types propertyTypes, err error) {
	if !isAbsent(v) && !v.IsObject() {
		return types, want("an object", v)
	}
	v.ForEach(func(key, t gjson.Result) bool {
		switch {
		case t.Type == gjson.Null:
		case key.Str == "headers":
			types.headers = t
		case key.Str == "timestamp":
			types.timestamp = t
		default:
			err = inField(key.Str, errors.New("only headers and timestamp have types"))
		}
		return err == nil
	})
	return types, err
}

func parseProperties(p *amqp.Properties, v gjson.Result, types propertyTypes) (err error) {
	switch {
	case isAbsent(v):
		return nil
	case !v.IsObject():
		return want("an object", v)
	}
	v.ForEach(func(key, field gjson.Result) bool {
		switch {
		case field.Type == gjson.Null:
		case key.Str == "headers":
			p.Present |= amqp.FlagHeaders
			p.Headers, err = parseOptionalTable(field, types.headers)
		case key.Str == "delivery_mode":
			p.Present |= amqp.FlagDeliveryMode
			p.DeliveryMode, err = parseInteger[uint8](field, 0, math.MaxUint8)
		case key.Str == "priority":
			p.Present |= amqp.FlagPriority
			p.Priority, err = parseInteger[uint8](field, 0, math.MaxUint8)
		case key.Str == "timestamp":
			_, exact := cutType(types.timestamp.Str)
			p.Timestamp, err = parseTimestamp(field, exact)
		default:
			err = parseTextProperty(p, key.Str, field)
		}
		err = inField(key.Str, err)
		return err == nil
	})
	return err
}

func parseTextProperty(p *amqp.Properties, name string, v gjson.Result) (err error) {
	for i, text := range texts(p) {
		if textNames[i] == name {
			p.Present |= textFlags[i]
			*text, err = parseShortString(v)
			return err
		}
	}
	return errors.New("AMQP has no such property: put it into the headers")
}

func parseShortString(v gjson.Result) (string, error) {
	if v.Type != gjson.String {
		return "", want("a string", v)
	}
	text := Unescape(v.Str)
	if len(text) > math.MaxUint8 {
		return "", fmt.Errorf("it has %d bytes, but at most %d are allowed", len(text), math.MaxUint8)
	}
	return text, nil
}
