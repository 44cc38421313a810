package lines

import (
	"cmp"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"os"
)

// Security has the settings for TLS and SASL that tests/harness/clients/lines.py describes.
type Security struct {
	CA, Certificate, Key                 string
	Mechanism, Username, Password, Token string
}

// Must ends the program if there is an error.
func Must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

// ReadSecurity reads the settings from the environment.
func ReadSecurity() (security Security) {
	if err := json.Unmarshal([]byte(cmp.Or(os.Getenv("CLIENT_SECURITY"), "{}")), &security); err != nil {
		panic(err)
	}
	return security
}

// TLS returns nil if the client does not use TLS.
func (s Security) TLS() *tls.Config {
	if s.CA == "" {
		return nil
	}
	config := &tls.Config{RootCAs: x509.NewCertPool()}
	config.RootCAs.AppendCertsFromPEM(Must(os.ReadFile(s.CA)))
	if s.Key != "" {
		config.Certificates = []tls.Certificate{Must(tls.LoadX509KeyPair(s.Certificate, s.Key))}
	}
	return config
}
