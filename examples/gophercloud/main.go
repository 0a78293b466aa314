// Creates a server, waits until it runs, and deletes it.
package main

import (
	"fmt"
	"log"
	"os"

	"github.com/gophercloud/gophercloud"
	"github.com/gophercloud/gophercloud/openstack"
	"github.com/gophercloud/gophercloud/openstack/compute/v2/servers"
	"github.com/gophercloud/gophercloud/openstack/imageservice/v2/images"
	"github.com/gophercloud/gophercloud/openstack/networking/v2/networks"
)

func main() {
	// `eval "$(kilonova env)"` sets these variables. AuthOptionsFromEnv would also need OS_DOMAIN_ID.
	cloud := must(openstack.AuthenticatedClient(gophercloud.AuthOptions{
		IdentityEndpoint: os.Getenv("OS_AUTH_URL"),
		Username:         os.Getenv("OS_USERNAME"),
		Password:         os.Getenv("OS_PASSWORD"),
		DomainID:         os.Getenv("OS_USER_DOMAIN_ID"),
		TenantName:       os.Getenv("OS_PROJECT_NAME"),
	}))
	compute := must(openstack.NewComputeV2(cloud, gophercloud.EndpointOpts{}))

	server := must(servers.Create(compute, servers.CreateOpts{
		Name:      "from-go",
		FlavorRef: "1", // m1.tiny
		ImageRef:  imageID(cloud, "cirros-0.6.3-x86_64-disk"),
		Networks:  []servers.Network{{UUID: networkID(cloud, "private")}},
	}).Extract())
	check(servers.WaitForStatus(compute, server.ID, "ACTIVE", 60))

	server = must(servers.Get(compute, server.ID).Extract())
	fmt.Printf("%s is %s\n", server.Name, server.Status)
	check(servers.Delete(compute, server.ID).ExtractErr())
}

func imageID(cloud *gophercloud.ProviderClient, name string) string {
	client := must(openstack.NewImageServiceV2(cloud, gophercloud.EndpointOpts{}))
	pages := must(images.List(client, images.ListOpts{Name: name}).AllPages())
	return only(must(images.ExtractImages(pages)), name).ID
}

func networkID(cloud *gophercloud.ProviderClient, name string) string {
	client := must(openstack.NewNetworkV2(cloud, gophercloud.EndpointOpts{}))
	pages := must(networks.List(client, networks.ListOpts{Name: name}).AllPages())
	return only(must(networks.ExtractNetworks(pages)), name).ID
}

func only[T any](found []T, name string) T {
	if len(found) != 1 {
		log.Fatalf("%d resources have the name %s", len(found), name)
	}
	return found[0]
}

func must[T any](value T, err error) T {
	check(err)
	return value
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}
