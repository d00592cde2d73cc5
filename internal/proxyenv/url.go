package proxyenv

import (
	"errors"
	"net/url"
	"strings"
)

// Go takes a part of a proxy's unescaped password for its host, so it would go to the name server and into errors.

// ErrUnescaped is the error of Check. It has no part of the URL.
var ErrUnescaped = errors.New("the proxy's URL is not valid: percent-encode the special characters in its user name " +
	"and password, such as %2F for /, %3F for ?, %23 for #, %40 for @ and %25 for %")

// CheckURL returns ErrUnescaped if a value of HTTPS_PROXY or HTTP_PROXY has a login that is not read as a whole.
func CheckURL(value string) error {
	at := strings.LastIndex(value, "@")
	if at < 0 {
		return nil
	}
	login := value[:at]
	if scheme, rest, ok := strings.Cut(login, "://"); ok && isScheme(scheme) {
		login = rest
	}
	_, err := url.Parse("http://" + login + value[at:])
	if err != nil || strings.ContainsAny(login, "/?#") {
		return ErrUnescaped
	}
	return nil
}

func isScheme(text string) bool {
	u, err := url.Parse(text + "://")
	return err == nil && text != "" && strings.EqualFold(u.Scheme, text)
}
