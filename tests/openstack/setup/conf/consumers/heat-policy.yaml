# The default also compares the project, which Heat 27 does not pass to this rule, so that it refuses all guests.
"cloudformation:DescribeStackResource": "role:reader or role:heat_stack_user"
