package command

import (
	"cmp"
	"context"
	"fmt"
	"net/url"
	"regexp"
	"strconv"
	"strings"
	"time"

	"github.com/mirrormq/mirrormq/cli/internal/api"
	"github.com/mirrormq/mirrormq/cli/internal/apicommands"
	"github.com/mirrormq/mirrormq/cli/internal/brokerurl"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
)

const (
	// suggestTimeout is how long completion waits for a broker.
	suggestTimeout = 700 * time.Millisecond
	maxSuggested   = 200
	// maxSoughtPrefix is the maximum length of the prefix that is sent to the broker.
	maxSoughtPrefix = 50
)

// namesOf returns a function that fetches names from a broker. The command line or the environment
// selects the broker. The function prints no errors, because they would garble the user's input.
func namesOf(ctx context.Context) func(s *suggester, things, prefix string) []suggestion {
	return func(s *suggester, things, prefix string) []suggestion {
		brokers, vhost := s.brokersAndVhost()
		if brokers == nil {
			return nil
		}
		ctx, cancel := context.WithTimeout(ctx, suggestTimeout)
		defer cancel()
		urls, _ := brokers.Find(ctx, brokerurl.HTTP)
		for _, at := range urls {
			a, err := api.New(at)
			if err != nil {
				continue
			}
			list, err := fetchNames(ctx, a, things, vhost, prefix)
			a.Close()
			if err == nil {
				return list
			}
		}
		return nil
	}
}

// brokersAndVhost returns the brokers to query, or nil, and the command's vhost.
func (s *suggester) brokersAndVhost() (*brokerurl.List, string) {
	choice, err := brokerurl.Choose(s.given["url"], s.given["api"])
	if err != nil {
		return nil, ""
	}
	vhost, _ := brokerurl.VhostOfURL(s.given["url"]) // The command will report the error.
	return choice.HTTP, cmp.Or(s.given["vhost"], vhost, "/")
}

// fetchNames lists objects of one kind. The broker filters queues and exchanges by prefix.
func fetchNames(ctx context.Context, a *api.Client, things, vhost, prefix string) (list []suggestion, err error) {
	var found []struct {
		Name string `json:"name"`
	}
	switch things {
	case "queues", "exchanges":
		sought := strings.ToValidUTF8(prefix[:min(len(prefix), maxSoughtPrefix)], "")
		var page struct {
			Items any `json:"items"`
		}
		page.Items = &found
		query := url.Values{
			"page": {"1"}, "page_size": {strconv.Itoa(maxSuggested)}, "columns": {"name"}, "sort": {"name"},
			"use_regex": {"true"}, "name": {"^" + regexp.QuoteMeta(sought)},
		}
		err = a.Get(ctx, things+"/"+url.PathEscape(vhost)+"?"+query.Encode(), &page)
	case "users", "vhosts":
		err = a.Get(ctx, things, &found)
	case "policies", "operator-policies":
		err = a.Get(ctx, things+"/"+url.PathEscape(vhost), &found)
	case "shovels":
		err = a.Get(ctx, "parameters/shovel/"+url.PathEscape(vhost)+"?columns=name", &found)
	case "brokers", "groups":
		var cluster apitypes.Cluster
		if err = a.Get(ctx, "cluster", &cluster); err != nil {
			return nil, err
		}
		if things == "brokers" {
			for i := range cluster.Brokers {
				list = append(list, suggestion{cluster.Brokers[i].Name, apicommands.BrokerState(&cluster.Brokers[i])})
			}
			return list, nil
		}
		for i := range cluster.Groups {
			g := &cluster.Groups[i]
			list = append(list, suggestion{fmt.Sprint(g.ID), "of " + g.Kind + ", led by " + cmp.Or(g.Leader, "nobody")})
		}
		return list, nil
	}
	for _, thing := range found {
		if thing.Name != "" { // The default exchange has no name.
			list = append(list, suggestion{text: thing.Name})
		}
	}
	return list, err
}
