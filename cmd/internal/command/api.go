package command

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"time"

	"github.com/docker/docker/client"
)

// MaxResponse limits how much of a response is read, in bytes: an explanation with ten thousand nodes fits.
const MaxResponse = 64 << 20

// CallAPI sends a request of meshswarm's own API, which Docker's client has no method for, and decodes the JSON
// response into into, unless that is nil. An error has the node's own message.
func CallAPI(ctx context.Context, node *client.Client, method, path string, into any) error {
	return CallAPIWithBody(ctx, node, method, path, nil, into)
}

// CallAPIWithBody is CallAPI with a request body.
func CallAPIWithBody(ctx context.Context, node *client.Client, method, path string, body []byte, into any) error {
	// Ping with Docker's client first, for its error when no node answers.
	if _, err := node.Ping(ctx); err != nil {
		return err
	}
	answer, err := OpenResponse(ctx, node, method, path, body)
	if err != nil {
		return err
	}
	defer answer.Close()
	text, err := io.ReadAll(io.LimitReader(answer, MaxResponse))
	if err != nil {
		return fmt.Errorf("read the node's answer: %w", err)
	}
	if into == nil {
		return nil
	}
	if err := json.Unmarshal(text, into); err != nil {
		return fmt.Errorf("read the node's answer: %w", err)
	}
	return nil
}

// OpenResponse sends a request that Docker's client has no method for, and returns the body of the response, which the
// caller closes. An error has the node's own message.
func OpenResponse(ctx context.Context, node *client.Client, method, path string, body []byte) (io.ReadCloser, error) {
	response, err := SendRequest(ctx, node, method, path, body)
	if err != nil {
		return nil, err
	}
	return BodyOf(response)
}

// BodyOf returns the body of a response, or its error.
func BodyOf(response *http.Response) (io.ReadCloser, error) {
	if response.StatusCode < 300 {
		return response.Body, nil
	}
	defer response.Body.Close()
	text, _ := io.ReadAll(io.LimitReader(response.Body, MaxErrorBody))
	status := response.Status + " to " + response.Request.Method + " " + response.Request.URL.EscapedPath()
	// the prefix that Docker's client has
	return nil, errors.New("Error response from daemon: " + ErrorText(text, status))
}

// SendRequest sends a request and returns the response, whatever its status. The caller closes its body.
func SendRequest(ctx context.Context, node *client.Client, method, path string, body []byte) (*http.Response, error) {
	return SendStream(ctx, node, method, path, bytes.NewReader(body), "application/json")
}

// SendStream is SendRequest with a body of any kind.
func SendStream(
	ctx context.Context, node *client.Client, method, path string, body io.Reader, contentType string,
) (*http.Response, error) {
	request, err := http.NewRequestWithContext(ctx, method, "http://"+NodeHost(node)+path, body)
	if err != nil {
		return nil, err
	}
	if request.Body != http.NoBody {
		request.Header.Set("Content-Type", contentType)
	}
	dial := node.Dialer()
	once := http.Client{Transport: &http.Transport{
		DisableKeepAlives: true,
		DialContext:       func(ctx context.Context, _, _ string) (net.Conn, error) { return dial(ctx) },
	}}
	response, err := once.Do(request)
	if err != nil {
		return nil, fmt.Errorf("ask the node: %w", err)
	}
	return response, nil
}

// NodeHost is the node's host name in requests: over TCP it must be the one in the node's certificate.
func NodeHost(node *client.Client) string {
	if at, err := client.ParseHostURL(node.DaemonHost()); err == nil && at.Scheme == "tcp" {
		return at.Host
	}
	return "meshswarm"
}

// MaxErrorBody limits how much of an error response is read.
const MaxErrorBody = 64 << 10

// ErrorText is the message in an error response, or the status if there is none.
func ErrorText(body []byte, status string) string {
	var answer struct{ Message string }
	if json.Unmarshal(body, &answer) != nil || answer.Message == "" {
		return "the node answers " + status
	}
	return answer.Message
}

// AskTimeout limits one question to a node, which may be between two agents.
const AskTimeout = 5 * time.Second

// CloseWrite ends the sending half of a connection, if it has halves.
func CloseWrite(c net.Conn) {
	if half, ok := c.(interface{ CloseWrite() error }); ok {
		_ = half.CloseWrite()
	}
}

// NodePath is the path of a route about one node.
func NodePath(id, what string, query url.Values) string {
	return "/meshswarm/nodes/" + url.PathEscape(id) + "/" + what + "?" + query.Encode()
}
