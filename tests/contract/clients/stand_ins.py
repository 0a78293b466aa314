"""The fake Manila and Cyborg of tests/workflows, as services beside the embedded ones."""

from kilonova.http.transport import RoutedTransport, WsgiTransport
from tests.workflows.fake_cyborg import Cyborg
from tests.workflows.fake_manila import Manila

ENDPOINTS = {"manila": "http://manila", "cyborg": "http://cyborg"}


def add_stand_ins(transport, validate):
    """Return a transport that also reaches ENDPOINTS. validate: returns the body of a token."""

    def authenticated(app):
        def call(environ, start_response):
            token = validate(environ["HTTP_X_AUTH_TOKEN"])
            roles = ",".join(role["name"] for role in token["roles"])
            return app(environ | {"HTTP_X_ROLES": roles, "HTTP_X_PROJECT_ID": token["project"]["id"]}, start_response)

        return WsgiTransport(call)

    services = {"manila": Manila(), "cyborg": Cyborg(instant=True)}
    return RoutedTransport({ENDPOINTS[name]: authenticated(app) for name, app in services.items()}, transport)
