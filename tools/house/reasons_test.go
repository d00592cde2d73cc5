package house

import (
	"go/ast"
	"go/types"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/meshswarm/meshswarm/state/reason"
)

// TestNoDecisionByText: no code searches the message or the error of a status. state/reason has what to use instead.
func TestNoDecisionByText(t *testing.T) {
	searches := []string{"Contains", "HasPrefix", "HasSuffix", "Cut", "CutPrefix", "CutSuffix", "Index"}
	for _, s := range sources(t) {
		if s.forTests() || within(s.dir(), "integration") {
			continue
		}
		ast.Inspect(s.tree, func(n ast.Node) bool {
			call, ok := n.(*ast.CallExpr)
			if !ok || len(call.Args) == 0 {
				return true
			}
			pkg, name := lastTwoNames(call.Fun)
			if pkg == "strings" && slices.Contains(searches, name) && isStatusText(call.Args[0]) {
				t.Errorf("%s: strings.%s searches the text of a status: give the message a reason.Code", s.dir(), name)
			}
			return true
		})
	}
}

// textReaders are the functions that recognize a message by its words, as stored data needs.
var textReaders = []string{
	"reason.FromText",
}

// mayReadText has the files that may call them, each with the reason. Other code reaches them only through
// reason.Table.Of, for a text that was stored without its marks.
var mayReadText = map[string]string{
	"cmd/internal/service/logs.go": "a hint for an error in Docker's stream of logs, which has room only for a text",
}

// TestTodaysMessagesAreMarked: only what was stored without marks is recognized by its words.
func TestTodaysMessagesAreMarked(t *testing.T) {
	for _, s := range sources(t) {
		if s.forTests() || within(s.dir(), "integration") || mayReadText[s.path] != "" {
			continue
		}
		for n := range ast.Preorder(s.tree) {
			if dependsOnWords(n) {
				t.Errorf("%s:%d: build the message with package reason, and keep its table", s.path, s.line(n))
			}
		}
	}
}

// dependsOnWords reports whether a node uses one of textReaders, or is a status with a literal text that needs a table.
func dependsOnWords(n ast.Node) bool {
	switch n := n.(type) {
	case *ast.SelectorExpr:
		owner, name := lastTwoNames(n)
		return slices.Contains(textReaders, owner+"."+name)
	case *ast.CompositeLit:
		pkg, name := lastTwoNames(n.Type)
		return pkg == "swarm" && strings.HasSuffix(name, "Status") && slices.ContainsFunc(n.Elts, isUnmarkedText)
	}
	return false
}

func isUnmarkedText(element ast.Expr) bool {
	field, ok := element.(*ast.KeyValueExpr)
	if !ok || !slices.Contains([]string{"Message", "Err"}, types.ExprString(field.Key)) {
		return false
	}
	text, err := strconv.Unquote(types.ExprString(field.Value))
	return err == nil && text != "" && reason.Table("").Of(text) == reason.FromText(text)
}

func TestMarkRuleFindsViolations(t *testing.T) {
	for expression, want := range map[string]bool{
		`reason.FromText(err.Error())`:                   true,
		`reason.FromText(f.EngineError)`:                 true,
		`swarm.NodeStatus{Message: "heartbeat failure"}`: true,
		`swarm.TaskStatus{Message: "created"}`:           false,
		`reason.Shown(reason.FromError(err))`:            false,
	} {
		tree := parsed(t, "a.go", "package a\nvar _ = "+expression).tree
		if got := slices.ContainsFunc(slices.Collect(ast.Preorder(tree)), dependsOnWords); got != want {
			t.Errorf("%s: got %v", expression, got)
		}
	}
}

func isStatusText(e ast.Expr) bool {
	owner, field := lastTwoNames(e)
	return (owner == "Status" || owner == "UpdateStatus") && (field == "Message" || field == "Err")
}

// lastTwoNames returns b and c for a.b.c, and nothing for an expression that is no selector.
func lastTwoNames(e ast.Expr) (owner, name string) {
	selector, ok := e.(*ast.SelectorExpr)
	if !ok {
		return "", ""
	}
	switch x := selector.X.(type) {
	case *ast.Ident:
		owner = x.Name
	case *ast.SelectorExpr:
		owner = x.Sel.Name
	}
	return owner, selector.Sel.Name
}
