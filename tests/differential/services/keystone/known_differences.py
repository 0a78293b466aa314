"""The differences from Keystone that docs/compatibility/keystone.md explains."""

from tests.differential.services.definition import Known

_LINKS = "Links of application credentials, access rules and a trust's roles"
_FAILING = "Values on which Keystone fails"
_UNKNOWN = "References to something that does not exist"
_LEFT = "What a deleted project or domain leaves behind"
_UNUSABLE = "Application credentials that cannot work as requested"
_FILTERS = "Role assignments on the system, with filters"
_BODIES = "Members of error responses"
_ERROR = r"\['code', 'message', 'title'\]"
KNOWN = (
    Known(_LINKS, "", r"body\.\w+(\.\*)?\.links\.self", r"<service>/v3/(application_credentials|access_rules)/.*"),
    Known(_LINKS, "OS-TRUST", r"body\.(trust\.roles_)?links\.self", r"<service>/v3/<trust \d+>/roles"),
    Known(
        _FAILING,
        r'limit=x$|id=0{32}&include_subtree|"enabled": "true"|"expires_at": ""|"access_rules": \[\{("id": "0+")?\}\]',
        "status",
        "500",
        "40[04]",
    ),
    Known(_FAILING, r'PATCH /(projects|domains)/\S+ .*"name": "(project-<run>|Federated)"', "status", "500", "40[09]"),
    Known(
        "A malformed URL in the update of an endpoint",
        r'PATCH /endpoints/.*"http://a/(\$\(other|%\(proj|b%20)',
        "status",
        "200",
        "400",
    ),
    Known(_UNKNOWN, r"/OS-INHERIT/\w+/\S+/(users|groups)/0{32}/", "status", "20[04]", "404"),
    Known(_UNKNOWN, r'POST /roles .*"domain_id": "0{32}"', "status", "201", "404"),
    Known(_LEFT, "side_effects: admin GET /users/<u4>/application_credentials", r"body\.application_credentials\.ids"),
    Known(_LEFT, "domain_roles: admin GET /roles/", "status", "200", "404"),
    Known(_LEFT, "default_project: admin GET /users/<u>$", r"body\.user\.default_project_id", embedded="<missing>"),
    Known(
        _UNUSABLE,
        r'"system": "all"|"access_rules": .*"colour"|unscoped: token POST \S+_credentials',
        "status",
        "201",
        "400",
    ),
    Known(_UNUSABLE, r"unscoped: token GET \S+_credentials", r"body\.application_credentials\.ids", embedded=r"\[\]"),
    Known(
        "An application credential under another user's path",
        r"login: (other|admin) GET /users/<\1>/app",
        "status",
        embedded="404",
    ),
    Known("A login with an application credential of an unknown user", '"secret": .*"nobody"', "status", "404", "401"),
    Known("Validation of a token for a disabled domain", "disabled_owners: admin GET /auth", "status", "200", "404"),
    Known(
        "Validation of a trust's token that has lost its roles",
        "trusts.side_effects: admin GET /auth",
        "status",
        "403",
        "404",
    ),
    Known(
        _FILTERS,
        r"user.id=<u>&(scope.system=all&effective|scope.OS-INHERIT:inherited_to=projects)$",
        r"body\.role_assignments",
    ),
    Known(_BODIES, "POST /auth/tokens", "body", r"\['code', 'identity', 'message', 'title'\]", _ERROR),
    Known(_BODIES, "protocol: admin PUT|PATCH /OS-TRUST", "body", r"\[\]", _ERROR),
    Known(
        "A redelegation to another project, or without the trust's token",
        r'limits_of_delegation: .*("<other-project>"|"redelegated_trust_id")',
        "status",
        "201",
        "403",
    ),
    Known("A login with too few methods", "multi_factor_rules: anonymous POST", "body", r"\[\]", _ERROR),
)
