"""`[oslo_middleware]` and `[cors]`. Declared here, so that oslo.middleware is imported only when needed."""

from __future__ import annotations

from oslo_config import cfg

OSLO_MIDDLEWARE = (
    cfg.IntOpt("max_request_body_size", default=114688, min=0, help="Maximum size of a request body, in bytes."),
    cfg.BoolOpt(
        "enable_proxy_headers_parsing",
        default=False,
        help="Trust the X-Forwarded headers of a proxy.",
    ),
)

CORS = (
    cfg.ListOpt("allowed_origin", help="Origins whose web pages may call the APIs; unset turns CORS off."),
    cfg.BoolOpt("allow_credentials", default=True, help="Whether cross-origin requests may carry credentials."),
    cfg.ListOpt(
        "expose_headers",
        default=[
            "X-Auth-Token",
            "X-Openstack-Request-Id",
            "X-Compute-Request-Id",
            "X-Subject-Token",
            "OpenStack-API-Version",
            "X-OpenStack-Nova-API-Version",
        ],
        help="Response headers that cross-origin web pages may read.",
    ),
    cfg.IntOpt("max_age", default=3600, help="Seconds for which browsers may cache a preflight response."),
    cfg.ListOpt(
        "allow_methods",
        default=["GET", "PUT", "POST", "DELETE", "PATCH", "HEAD"],
        help="HTTP methods that cross-origin requests may use.",
    ),
    cfg.ListOpt(
        "allow_headers",
        default=[
            "X-Auth-Token",
            "X-Openstack-Request-Id",
            "X-Service-Token",
            "OpenStack-API-Version",
            "X-OpenStack-Nova-API-Version",
        ],
        help="Headers that cross-origin requests may send.",
    ),
)
