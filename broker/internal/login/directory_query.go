package login

import (
	"cmp"
	"errors"
	"fmt"
	"regexp"
	"slices"

	"github.com/go-ldap/ldap/v3"

	"github.com/mirrormq/mirrormq/internal/model/loginconf"
	"github.com/mirrormq/mirrormq/internal/text/pattern"
)

const (
	// maxGroups bounds the entries of one search, and the groups that in_group_nested visits.
	maxGroups = 1000
	// maxSteps bounds the compiled form of a regular expression.
	maxSteps = 1 << 14
)

var (
	errNoCase  = errors.New("no case of a query 'for' applies")
	errNoValue = errors.New("a variable of the query has no value for this client or question")
)

// holds evaluates a query. With an error the result is unknown, so 'not' can't turn it into consent. A
// missing group is such an error: otherwise a misspelt list of banned users would let everybody in. So is
// a variable without a value.
func (s *session) holds(q *loginconf.Query, v variables) (bool, error) {
	if err := v.check(q.Texts); err != nil {
		return false, err
	}
	switch q.Kind {
	case "constant":
		return q.Texts[0] == "true", nil
	case "exists":
		holds, err := s.matches(v.dn(q.Texts[0]), anyEntry)
		if errors.Is(err, errNoBase) {
			return false, nil
		}
		return holds, err
	case "in_group":
		return s.inGroup(v["user_dn"], v.dn(q.Texts[0]), q.Texts[1])
	case "in_group_nested":
		return s.inNestedGroup(v["user_dn"], v.dn(q.Texts[0]), q.Texts[1], q.Texts[2] == "subtree")
	case "not":
		s.negated = !s.negated
		holds, err := s.holds(q.Parts[0], v)
		s.negated = !s.negated
		return !holds && err == nil, err
	case "and", "or":
		var unknown error
		for _, part := range q.Parts {
			holds, err := s.holds(part, v)
			if errors.Is(err, ErrUnavailable) || (err == nil && holds == (q.Kind == "or")) {
				return holds, err
			}
			unknown = cmp.Or(unknown, err)
		}
		return q.Kind == "and" && unknown == nil, unknown
	case "for":
		for _, c := range q.Cases {
			value, known := v[c.Variable]
			if !known { // This case may be the one that forbids.
				return false, fmt.Errorf("%w: %s", errNoValue, c.Variable)
			}
			if value == c.Value {
				return s.holds(c.Query, v)
			}
		}
		return false, errNoCase
	}
	return s.compare(q, v)
}

// matches reports whether an entry matches a filter.
func (s *session) matches(dn, filter string) (bool, error) {
	found, err := s.search(s.OthersAs, dn, ldap.ScopeBaseObject, filter, noAttributes)
	return len(found) > 0 && err == nil, err
}

// compare evaluates equals and match. An attribute may have several values, and any of them may fit.
// In an expression a variable is literal text, so that the user ".*" gets no more than others.
func (s *session) compare(q *loginconf.Query, v variables) (bool, error) {
	escape := verbatim
	if q.Kind == "match" {
		escape = regexp.QuoteMeta
	}
	left, err := s.texts(q.Parts[0], v, verbatim)
	if err != nil {
		return false, err
	}
	right, err := s.texts(q.Parts[1], v, escape)
	for _, text := range right {
		fits := func(other string) bool { return other == text }
		if q.Kind == "match" {
			m, err := pattern.NewMatcher(text, maxSteps)
			if err != nil {
				return false, fmt.Errorf("a query 'match': %w", err)
			}
			fits = m.Match
		}
		if slices.ContainsFunc(left, fits) {
			return true, nil
		}
	}
	return false, err
}

func (s *session) texts(q *loginconf.Query, v variables, escape func(string) string) (values []string, _ error) {
	if err := v.check(q.Texts); err != nil {
		return nil, err
	}
	if q.Kind == "string" {
		return []string{v.fill(q.Texts[0], escape)}, nil
	}
	attribute := v.fill(q.Texts[1], verbatim)
	found, err := s.search(s.OthersAs, v.dn(q.Texts[0]), ldap.ScopeBaseObject, anyEntry, attribute)
	for _, entry := range found {
		values = append(values, entry.GetEqualFoldAttributeValues(attribute)...)
	}
	return values, err
}

func (s *session) inGroup(member, group, attribute string) (bool, error) {
	isListed, err := s.matches(group, equality(attribute, member))
	if isListed || err != nil || !s.negated {
		return isListed, err
	}
	return false, s.proveAbsent(member, group, attribute)
}

// proveAbsent fails unless the server confirms that a group lacks a member. An empty result is no proof: if
// the attribute is hidden or misspelt, neither a filter nor its negation matches (RFC 4511, 4.5.1.7).
func (s *session) proveAbsent(member, group, attribute string) error {
	isAbsent, err := s.matches(group, "(!"+equality(attribute, member)+")")
	if isAbsent || err != nil {
		return err
	}
	return fmt.Errorf("the server doesn't confirm that the user is outside %s: check the user's DN, and that the attribute %s may be searched", group, attribute)
}

// inNestedGroup searches upwards from a member, through the groups below the directory's GroupBase. A search
// that the server cuts short can still prove a membership, but not its absence.
func (s *session) inNestedGroup(member, group, attribute string, deep bool) (bool, error) {
	wanted, err := ldap.ParseDN(group)
	if err != nil || s.GroupBase == "" {
		return false, cmp.Or(err, errors.New("in_group_nested needs auth_ldap.group_lookup_base"))
	}
	scope := ldap.ScopeSingleLevel
	if deep {
		scope = ldap.ScopeWholeSubtree
	}
	seen := []string{member}
	var incomplete error
	for i := 0; i < len(seen); i++ {
		if i == maxGroups {
			return false, fmt.Errorf("the user is in more than %d groups", maxGroups)
		}
		parents, err := s.search(s.OthersAs, s.GroupBase, scope, equality(attribute, seen[i]), noAttributes)
		if err != nil && !isAnswer(err) {
			return false, err
		}
		incomplete = cmp.Or(incomplete, err)
		for _, parent := range parents {
			if dn, err := ldap.ParseDN(parent.DN); err == nil && dn.EqualFold(wanted) {
				return true, nil
			}
			if len(seen) <= maxGroups && !slices.Contains(seen, parent.DN) {
				seen = append(seen, parent.DN)
			}
		}
	}
	if incomplete != nil {
		return false, incomplete
	}
	if s.negated {
		return false, s.proveAbsent(member, group, attribute)
	}
	_, err = s.matches(group, anyEntry)
	return false, err
}
