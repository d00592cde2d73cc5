package stack

import (
	"fmt"
	"strings"
	"testing"

	"github.com/meshswarm/meshswarm/cmd/compose"
)

func TestBuildOrder(t *testing.T) {
	for bases, want := range map[[3]string]string{
		{"service:c", "/dir", "service:b"}: "b /dir, c docker-image://b:1, a docker-image://c:1, ",
		{"service:b", "service:a", "/dir"}: "is no service that can be built before this one",
		{"service:nobody", "/dir", "/dir"}: "nobody is no service",
	} {
		var stack compose.Stack
		for i, key := range []string{"a", "b", "c"} {
			stack.Services = append(stack.Services, compose.Service{
				Key: key, Build: &compose.Build{Tag: key + ":1", Contexts: map[string]string{"base": bases[i]}},
			})
		}
		order, err := buildOrder(&stack)
		got := fmt.Sprintln(err)
		for _, s := range order {
			got += s.Key + " " + s.Build.Contexts["base"] + ", "
		}
		if !strings.Contains(got, want) {
			t.Errorf("%v: %s", bases, got)
		}
	}
}
