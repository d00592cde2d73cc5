package apiserver

import "testing"

func TestDeployersLoginIsChecked(t *testing.T) {
	t.Parallel()
	s := newImageSwarm(t)
	const asJSON = "Content-Type: application/json"
	for password, want := range map[string]int{"right": 200, "wrong": 400} {
		code, answer := s.ci.do(t, "POST /auth", `{"username":"ci","password":"`+password+`"}`, asJSON)
		if code != want {
			t.Errorf("with the %s password: got %d %s, want %d", password, code, answer, want)
		}
	}
}
