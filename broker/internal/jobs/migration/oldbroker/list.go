package oldbroker

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"

	"github.com/tidwall/gjson"

	"github.com/mirrormq/mirrormq/broker/internal/jobs/links/pumps"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
)

const (
	pageSize = 500 // the most that RabbitMQ allows
	maxPages = 400
	// cutLength is the length at which LavinMQ silently cuts a list that has no pages.
	cutLength = 10000
)

// listQuery asks for the given comma-separated fields, or for all fields if columns is "". The option
// enable_queue_totals makes RabbitMQ count messages even if its statistics are off.
func listQuery(columns string) url.Values {
	if columns == "" {
		return url.Values{}
	}
	return url.Values{"columns": {columns}, "enable_queue_totals": {"true"}}
}

// list returns a whole list, usually from one request.
func (c *Client) list(ctx context.Context, path, columns string) ([]gjson.Result, error) {
	answer, err := c.get(ctx, path, listQuery(columns))
	if err != nil {
		return nil, err
	}
	if !answer.IsArray() {
		return nil, fmt.Errorf("GET %s/api/%s: the answer is not a list: check the URL of the management API", c.api().base, path)
	}
	objects := answer.Array()
	for page := 2; len(objects) == (page-1)*cutLength && page <= maxPages; page++ {
		query := listQuery(columns)
		query.Set("page", strconv.Itoa(page))
		query.Set("page_size", strconv.Itoa(cutLength))
		rest, err := c.get(ctx, path, query)
		if err != nil && !hasStatus(err, http.StatusBadRequest) { // RabbitMQ refuses such a page, and cuts nothing.
			return nil, err
		}
		objects = append(objects, rest.Get("items").Array()...)
	}
	return objects, nil
}

// pagedList returns a list of named objects, and reads it page by page to keep the answers small. If the
// list changes between two pages, an object can slip through. pagedList then reads the list in one piece.
func (c *Client) pagedList(ctx context.Context, path, columns string) ([]gjson.Result, error) {
	var objects []gjson.Result
	var total int64
	seen := make(map[apitypes.QueueName]bool)
	for page := 1; page <= maxPages; page++ {
		query := listQuery(columns)
		query.Set("page", strconv.Itoa(page))
		query.Set("page_size", strconv.Itoa(pageSize))
		answer, err := c.get(ctx, path, query)
		if page == 1 {
			if err != nil {
				return nil, err
			}
			if answer.IsArray() { // The server has no pages.
				return answer.Array(), nil
			}
			total = answer.Get("filtered_count").Int()
		}
		items := answer.Get("items")
		if err != nil || !items.IsArray() || answer.Get("filtered_count").Int() != total {
			break
		}
		for _, object := range items.Array() {
			objects, seen[nameOf(object)] = append(objects, object), true
		}
		if int64(page) >= answer.Get("page_count").Int() {
			if int64(len(seen)) == total && len(objects) == len(seen) {
				return objects, nil
			}
			break
		}
	}
	return c.list(ctx, path, columns)
}

// lister is Client.list or Client.pagedList.
type lister func(ctx context.Context, path, columns string) ([]gjson.Result, error)

// inVhosts returns the objects of the selected vhosts, without the migration's own objects.
//
// For a user who is no administrator, RabbitMQ's general lists silently omit the vhosts in which the user
// has no permissions. So inVhosts asks for each vhost in that case, which makes the refusal visible.
func (c *Client) inVhosts(ctx context.Context, read lister, kind, columns string) (objects []gjson.Result, err error) {
	me, err := c.whoami(ctx)
	if err != nil {
		return nil, err
	}
	vhosts := c.config.Vhosts
	if len(vhosts) == 0 && me.isAdministrator() {
		objects, err = read(ctx, kind, columns)
		return slices.DeleteFunc(objects, isHelper), err
	}
	if len(vhosts) == 0 {
		if vhosts, err = c.Vhosts(ctx); err != nil {
			return nil, err
		}
	}
	for _, vhost := range vhosts {
		more, err := read(ctx, kind+"/"+escape(vhost), columns)
		if err != nil {
			return nil, err
		}
		objects = append(objects, more...)
	}
	return slices.DeleteFunc(objects, isHelper), nil
}

// escape makes a name fit for one segment of a path. A server would resolve the segments "." and "..".
func escape(name string) string {
	if name == "." || name == ".." {
		return strings.Repeat("%2E", len(name))
	}
	return url.PathEscape(name)
}

// isHelper reports whether a queue, an exchange or a binding belongs to the migration itself.
func isHelper(object gjson.Result) bool {
	return slices.ContainsFunc([]string{"name", "source", "destination"}, func(field string) bool {
		return pumps.IsHelper(object.Get(field).Str)
	})
}

func nameOf(object gjson.Result) apitypes.QueueName {
	return apitypes.QueueName{Vhost: object.Get("vhost").Str, Name: object.Get("name").Str}
}

// tableOf decodes a JSON object, with numbers as json.Number. Any other value gives an empty table,
// because RabbitMQ writes some empty objects as [].
func tableOf(value gjson.Result) map[string]any {
	table := make(map[string]any)
	if value.IsObject() {
		decoder := json.NewDecoder(strings.NewReader(value.Raw))
		decoder.UseNumber()
		_ = decoder.Decode(&table) // The whole answer is valid JSON.
	}
	return table
}
