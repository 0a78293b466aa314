# Two web servers on different hosts, in a network of their own, each with a volume and a floating IP address.

terraform {
  required_providers {
    openstack = {
      source  = "terraform-provider-openstack/openstack"
      version = ">= 1.31, < 4"
    }
  }
}

# The provider reads the credentials that `eval "$(kilonova env)"` has set.
provider "openstack" {}

variable "servers" {
  description = "Number of servers. Each needs a host of its own."
  type        = number
  default     = 2
}

variable "flavor" {
  description = "Flavor of the servers. A change resizes them."
  type        = string
  default     = "m1.tiny"
}

variable "public_key_file" {
  description = "A public SSH key to import for the servers, such as ~/.ssh/id_ed25519.pub."
  type        = string
  default     = null
}

resource "openstack_compute_keypair_v2" "web" {
  count      = var.public_key_file == null ? 0 : 1
  name       = "web"
  public_key = file(pathexpand(var.public_key_file))
}

data "openstack_images_image_v2" "cirros" {
  name = "cirros-0.6.3-x86_64-disk"
}

data "openstack_networking_network_v2" "public" {
  name = "public"
}

resource "openstack_networking_network_v2" "web" {
  name = "web"
  tags = ["example"]
}

resource "openstack_networking_subnet_v2" "web" {
  name       = "web"
  network_id = openstack_networking_network_v2.web.id
  cidr       = "192.0.2.0/24"
}

resource "openstack_networking_router_v2" "web" {
  name                = "web"
  external_network_id = data.openstack_networking_network_v2.public.id
}

resource "openstack_networking_router_interface_v2" "web" {
  router_id = openstack_networking_router_v2.web.id
  subnet_id = openstack_networking_subnet_v2.web.id
}

resource "openstack_networking_secgroup_v2" "web" {
  name = "web"
}

resource "openstack_networking_secgroup_rule_v2" "https" {
  security_group_id = openstack_networking_secgroup_v2.web.id
  direction         = "ingress"
  ethertype         = "IPv4"
  protocol          = "tcp"
  port_range_min    = 443
  port_range_max    = 443
}

resource "openstack_networking_port_v2" "web" {
  count              = var.servers
  network_id         = openstack_networking_network_v2.web.id
  security_group_ids = [openstack_networking_secgroup_v2.web.id]

  fixed_ip {
    subnet_id = openstack_networking_subnet_v2.web.id
  }
}

resource "openstack_compute_servergroup_v2" "web" {
  name     = "web"
  policies = ["anti-affinity"]
}

resource "openstack_compute_instance_v2" "web" {
  count       = var.servers
  name        = "web-${count.index}"
  image_id    = data.openstack_images_image_v2.cirros.id
  flavor_name = var.flavor
  key_pair    = one(openstack_compute_keypair_v2.web[*].name)
  metadata    = { role = "web" }
  tags        = ["example"]

  network {
    port = openstack_networking_port_v2.web[count.index].id
  }

  scheduler_hints {
    group = openstack_compute_servergroup_v2.web.id
  }
}

resource "openstack_blockstorage_volume_v3" "data" {
  count = var.servers
  name  = "web-${count.index}-data"
  size  = 1
}

resource "openstack_compute_volume_attach_v2" "data" {
  count       = var.servers
  instance_id = openstack_compute_instance_v2.web[count.index].id
  volume_id   = openstack_blockstorage_volume_v3.data[count.index].id
}

resource "openstack_networking_floatingip_v2" "web" {
  count      = var.servers
  pool       = data.openstack_networking_network_v2.public.name
  port_id    = openstack_networking_port_v2.web[count.index].id
  depends_on = [openstack_networking_router_interface_v2.web]
}

output "addresses" {
  value = zipmap(openstack_compute_instance_v2.web[*].name, openstack_networking_floatingip_v2.web[*].address)
}
