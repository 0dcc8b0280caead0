// cert-manager's controllers with a Kubernetes in memory, as clients of Vault's API and of ACME.
package main

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"time"

	"conclave.example/cases"
	"github.com/cert-manager/cert-manager/pkg/acme/accounts"
	apiutil "github.com/cert-manager/cert-manager/pkg/api/util"
	acme "github.com/cert-manager/cert-manager/pkg/apis/acme/v1"
	certmanager "github.com/cert-manager/cert-manager/pkg/apis/certmanager/v1"
	meta "github.com/cert-manager/cert-manager/pkg/apis/meta/v1"
	"github.com/cert-manager/cert-manager/pkg/controller"
	"github.com/cert-manager/cert-manager/pkg/controller/acmeorders"
	"github.com/cert-manager/cert-manager/pkg/controller/certificaterequests"
	requestsvault "github.com/cert-manager/cert-manager/pkg/controller/certificaterequests/vault"
	"github.com/cert-manager/cert-manager/pkg/controller/test"
	"github.com/cert-manager/cert-manager/pkg/issuer"
	_ "github.com/cert-manager/cert-manager/pkg/issuer/acme"
	_ "github.com/cert-manager/cert-manager/pkg/issuer/vault"
	"github.com/cert-manager/cert-manager/pkg/logs"
	"github.com/cert-manager/cert-manager/test/unit/gen"
	core "k8s.io/api/core/v1"
	kubernetes "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/apimachinery/pkg/util/wait"
)

const (
	namespace = "default"
	patience  = time.Minute
)

var background = context.Background()

type cluster struct{ *test.Builder }

func setting(name string) string {
	value, found := os.LookupEnv(name)
	if !found {
		panic(name + " is not set")
	}
	return value
}

func secret(name string, data map[string]string) runtime.Object {
	return &core.Secret{ObjectMeta: kubernetes.ObjectMeta{Name: name, Namespace: namespace}, StringData: data}
}

// Starts the controllers of certificate requests and of ACME's orders.
func start(secrets ...runtime.Object) (*cluster, error) {
	for _, one := range secrets {
		// What a real API server does.
		secret := one.(*core.Secret)
		secret.Data = map[string][]byte{}
		for key, value := range secret.StringData {
			secret.Data[key] = []byte(value)
		}
	}
	found := &cluster{&test.Builder{KubeObjects: secrets}}
	found.InitWithRESTConfig()
	newClient := accounts.NewClient(found.Metrics, found.RESTConfig.UserAgent)
	found.ACMEAccountRegistry = accounts.NewDefaultRegistry(newClient)
	found.answerTokenRequests()

	requests := certificaterequests.New(apiutil.IssuerVault, requestsvault.NewVault)
	requestQueue, requestsSynced, err := requests.Register(found.Context)
	if err != nil {
		return nil, err
	}
	orders, orderQueue, ordersSynced, err := acmeorders.NewController(logs.Log, found.Context, false)
	if err != nil {
		return nil, err
	}
	controllers := []controller.Interface{
		controller.NewController("requests", found.Metrics, requests.ProcessItem, requestsSynced, nil, requestQueue),
		controller.NewController("orders", found.Metrics, orders.ProcessItem, ordersSynced, nil, orderQueue),
	}
	found.Start()
	for _, one := range controllers {
		go func() { _ = one.Run(5, background) }()
	}
	return found, nil
}

// Makes an issuer, and returns its condition.
func (c *cluster) issuer(name string, modifiers ...gen.IssuerModifier) (*certmanager.IssuerCondition, error) {
	modifiers = append(modifiers, gen.SetIssuerNamespace(namespace))
	created := gen.Issuer(name, modifiers...)
	created.UID = types.UID(name)
	issuers := c.CMClient.CertmanagerV1().Issuers(namespace)
	created, err := issuers.Create(background, created, kubernetes.CreateOptions{})
	if err != nil {
		return nil, err
	}
	kind, err := issuer.NewFactory(c.Context).IssuerFor(created)
	if err != nil {
		return nil, err
	}
	// The error is in the condition, too.
	_ = kind.Setup(background, created)
	if _, err := issuers.UpdateStatus(background, created, kubernetes.UpdateOptions{}); err != nil {
		return nil, err
	}
	if len(created.Status.Conditions) != 1 {
		return nil, fmt.Errorf("issuer %s: %+v", name, created.Status)
	}
	return &created.Status.Conditions[0], nil
}

func (c *cluster) readyIssuer(name, reason string, modifiers ...gen.IssuerModifier) error {
	condition, err := c.issuer(name, modifiers...)
	if err != nil {
		return err
	}
	if condition.Status != meta.ConditionTrue || condition.Reason != reason {
		return fmt.Errorf("issuer %s: %+v", name, condition)
	}
	return nil
}

// Waits until a request has a certificate, or has failed.
func (c *cluster) request(name, issuer string, csr []byte) (*certmanager.CertificateRequest, error) {
	created := gen.CertificateRequest(name,
		gen.SetCertificateRequestNamespace(namespace),
		gen.SetCertificateRequestIssuer(meta.IssuerReference{Name: issuer, Kind: "Issuer"}),
		gen.SetCertificateRequestCSR(csr),
		gen.AddCertificateRequestStatusCondition(certmanager.CertificateRequestCondition{
			Type: certmanager.CertificateRequestConditionApproved, Status: meta.ConditionTrue,
		}),
	)
	requests := c.CMClient.CertmanagerV1().CertificateRequests(namespace)
	created, err := requests.Create(background, created, kubernetes.CreateOptions{})
	if err != nil {
		return nil, err
	}
	err = until(func() (bool, error) {
		created, err = requests.Get(background, name, kubernetes.GetOptions{})
		reason := apiutil.CertificateRequestReadyReason(created)
		done := reason == certmanager.CertificateRequestReasonIssued || reason == certmanager.CertificateRequestReasonFailed
		return done, err
	})
	if err != nil {
		return nil, fmt.Errorf("request %s: %w: %+v", name, err, created.Status)
	}
	return created, nil
}

func (c *cluster) order(name, issuer string, csr []byte, names ...string) (*acme.Order, error) {
	orders := c.CMClient.AcmeV1().Orders(namespace)
	created := gen.Order(name,
		gen.SetOrderNamespace(namespace),
		gen.SetOrderIssuer(meta.IssuerReference{Name: issuer, Kind: "Issuer"}),
		gen.SetOrderDNSNames(names...), gen.SetOrderCsr(csr),
	)
	created, err := orders.Create(background, created, kubernetes.CreateOptions{})
	if err != nil {
		return nil, err
	}
	err = until(func() (bool, error) {
		created, err = orders.Get(background, name, kubernetes.GetOptions{})
		return len(created.Status.Certificate) > 0 || created.Status.FailureTime != nil, err
	})
	if err != nil {
		return nil, fmt.Errorf("order %s: %w: %+v", name, err, created.Status)
	}
	return created, nil
}

func until(condition func() (bool, error)) error {
	check := func(context.Context) (bool, error) { return condition() }
	return wait.PollUntilContextTimeout(background, 10*time.Millisecond, patience, true, check)
}

func main() {
	if err := run(); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

func run() error {
	var secrets map[string]map[string]string
	if err := json.Unmarshal([]byte(setting("SECRETS")), &secrets); err != nil {
		return err
	}
	var objects []runtime.Object
	for name, data := range secrets {
		objects = append(objects, secret(name, data))
	}
	started, err := start(objects...)
	if err != nil {
		return err
	}
	return cases.Run(started.cases())
}
