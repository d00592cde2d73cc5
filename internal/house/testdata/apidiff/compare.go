package main

import (
	"go/types"
	"regexp"
	"slices"
	"strings"

	"golang.org/x/exp/apidiff"
)

const (
	// exported is the prefix that makes a name like "raft/state.View" an exported one.
	exported = "API:"
	// paired is the prefix of a second name for each declared type. apidiff pairs an old type with the first new one
	// that it meets in its place, and these names come first. So a type is compared with the one of the same name,
	// unless a member of an earlier type leads to another.
	paired = "A:"
)

// newLevel is the only change that is allowed: this constant is the newest level that a version knows.
const newLevel = "raft/state.Level: value changed"

var (
	// noise matches what flatten adds to messages: that prefix, and the packages before a method's receiver.
	noise = regexp.MustCompile(`^` + exported + `|^\S*\.(\(\*)?module\.`)
	// pointerReceiver matches the start of "(*p.T).Method".
	pointerReceiver = regexp.MustCompile(`^\(\*(\S+)\)`)
)

// flatten makes one package that exports all public names. The types of the merged packages move into it as
// unexported ones, which apidiff pairs by where the API uses them, whatever their names are.
func (t *tree) flatten(merged map[string]bool) {
	flat := types.NewPackage("module", "module")
	for _, o := range t.public {
		as := exported + t.name(o)
		switch o := o.(type) {
		case *types.Const:
			flat.Scope().Insert(types.NewConst(o.Pos(), flat, as, o.Type(), o.Val()))
		case *types.Var:
			flat.Scope().Insert(types.NewVar(o.Pos(), flat, as, o.Type()))
		case *types.Func:
			flat.Scope().Insert(types.NewFunc(o.Pos(), flat, as, o.Signature()))
		case *types.TypeName:
			flat.Scope().Insert(types.NewTypeName(o.Pos(), flat, as, o.Type()))
			if !o.IsAlias() {
				flat.Scope().Insert(types.NewTypeName(o.Pos(), flat, paired+t.name(o), o.Type()))
			}
		}
	}
	for path, p := range t.all {
		for _, n := range p.Scope().Names() {
			if o, ok := p.Scope().Lookup(n).(*types.TypeName); ok && merged[path] {
				*o = *types.NewTypeName(o.Pos(), flat, t.name(o), o.Type())
			}
		}
	}
	t.flat = flat
}

// A difference is what has happened to the API between two trees. Members are named like "p.Type.Member".
type difference struct {
	broken []string // incompatible changes, like "p.Get: removed"
	added  []string // names, with the members of new types
}

func compare(old, current *tree) (d difference) {
	for _, c := range apidiff.Changes(old.flat, current.flat).Changes {
		text := pointerReceiver.ReplaceAllString(noise.ReplaceAllString(c.Message, "$1"), "$1")
		name, isAdded := strings.CutSuffix(text, ": added")
		switch {
		case strings.HasPrefix(text, paired), strings.HasPrefix(text, newLevel):
		case !c.Compatible:
			d.broken = append(d.broken, text)
		case isAdded:
			d.added = append(d.added, name)
			d.added = append(d.added, current.newMembers(name, old)...)
		}
	}
	slices.Sort(d.broken)
	slices.Sort(d.added)
	return difference{slices.Compact(d.broken), slices.Compact(d.added)}
}

// newMembers returns the exported fields and methods of a name that was added, which apidiff does not report. Another
// name for a type that was public before has no new members.
func (t *tree) newMembers(name string, old *tree) (members []string) {
	o, isType := t.named[name].(*types.TypeName)
	if !isType || t.hasOldName(o.Type(), old) {
		return nil
	}
	of := types.Unalias(o.Type())
	add := func(member types.Object) {
		if member.Exported() {
			members = append(members, name+"."+member.Name())
		}
	}
	if s, ok := of.Underlying().(*types.Struct); ok {
		for field := range s.Fields() {
			add(field)
		}
	}
	if !types.IsInterface(of) {
		of = types.NewPointer(of)
	}
	for method := range types.NewMethodSet(of).Methods() {
		add(method.Obj())
	}
	return members
}

// hasOldName reports whether a type has a public name that the old tree has, too.
func (t *tree) hasOldName(of types.Type, old *tree) bool {
	return slices.ContainsFunc(old.flat.Scope().Names(), func(name string) bool {
		o, isType := t.flat.Scope().Lookup(name).(*types.TypeName)
		return isType && types.Identical(o.Type(), of)
	})
}
