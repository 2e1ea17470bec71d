package users

// Operator owns the links that no user made. (A link runs with the rights of its owner.) Such a link comes from the
// definitions that a broker loads at its start, or from a tool that uses the token in the data directory. Both ways
// require control of the broker's machine, so these links have all rights in all vhosts. Borrowing an
// administrator's rights would not do: an administrator may lack permissions in the vhost, or be deleted later.
//
// Operator is not a user, so no client can log in with this name, and no new user may take it.
const Operator = "(operator)"

// isOperator reports whether name stands for Operator. If an older release has created a user of
// that name, the name stands for the user.
func (s *State) isOperator(name string) bool { return name == Operator && s.users[name] == nil }

// Actor returns the named user, or nil. Unlike Named, it also accepts Operator, and an outside owner: the encoded
// identity of a user whose rights come from LDAP, a token or an HTTP service. Use it for the owner of a link, and
// for the user of an open connection. Never use it for a login.
func (s *State) Actor(name string) *User {
	if s.isOperator(name) {
		return &User{Name: Operator, Tags: []string{Administrator, "impersonator"}}
	}
	if o, is := parseOutsideOwner(name); is {
		return &User{Name: o.Name, Tags: o.GivenTags}
	}
	return s.Named(name)
}

// CheckUserName returns why no user may have the name, or "".
func CheckUserName(name string) string {
	if name == Operator {
		return "the name " + Operator + " is reserved for the owner of links that no user made"
	}
	return ""
}
