package house

import (
	"go/ast"
	"slices"
	"testing"
)

// TestNoDecisionByText: no code searches the message or the error of a status. internal/reason has what to use instead.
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
