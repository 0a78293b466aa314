/** Loads the OpenAPI documents of the cloud, and turns them into a list of operations that can be searched. */
import { send, session, url } from "../api.js";

const SERVICES = ["compute", "placement", "scheduler", "lab"];

const schemaOf = (body) => body?.content?.["application/json"]?.schema;

/** The documents of those services that this process serves. */
export async function loadDocuments() {
  return Promise.all(SERVICES.filter((service) => session.services.includes(service)).map(loadDocument));
}

async function loadDocument(service) {
  const address = url(`${service}/openapi.json`);
  const document = await send(`${service}/openapi.json`);
  const prefix = new URL(document.servers[0].url, address).pathname.replace(/\/$/, "");
  const title = document.info.title.replace("Kilonova ", "");
  return { service, address, prefix, title, version: document.info.version, operations: operationsOf(document) };
}

function operationsOf({ paths, components }) {
  const resolve = (parameter) => (parameter.$ref ? components.parameters[parameter.$ref.split("/").at(-1)] : parameter);
  const operations = Object.entries(paths).flatMap(([path, methods]) =>
    Object.entries(methods).map(([method, operation]) => ({
      ...operation,
      path,
      method: method.toUpperCase(),
      parameters: operation.parameters.map(resolve),
      body: schemaOf(operation.requestBody),
      responses: Object.entries(operation.responses).map(([status, response]) => (
        { status, description: response.description, schema: schemaOf(response) })),
      policy: operation["x-policy"],
    })));
  return operations.flatMap(splitActions).map(withSearchText);
}

/** OpenAPI has one operation for all actions that share a path. Readers look for each by its name. */
function splitActions(operation) {
  if (!operation.body?.oneOf?.every(({ title }) => title)) return [operation];
  return operation.body.oneOf.map((body) => ({
    ...operation,
    body,
    action: body.title,
    summary: body.description,
    policy: operation.policy?.[body.title],
    responses: responsesOf(body.title, operation.responses),
  }));
}

/** A status that only some actions have is described as "Reason: action, action". Bodies have the action as title. */
function responsesOf(action, responses) {
  return responses.flatMap(({ status, description, schema }) => {
    const [reason, actions] = description.split(": ");
    if (actions && !actions.split(", ").includes(action)) return [];
    return { status, description: reason, schema: (schema?.anyOf ?? [schema]).find((one) => one?.title === action) };
  });
}

function withSearchText(operation) {
  const { method, path, summary, policy, parameters, body, responses } = operation;
  const names = [...parameters.map(({ name }) => name), ...fieldNames([body, responses])];
  return { ...operation, searchText: [method, path, summary, policy, ...names].join(" ").toLowerCase() };
}

function fieldNames(node) {
  if (!node || typeof node !== "object") return [];
  return [...Object.keys(node.properties ?? {}), ...Object.values(node).flatMap(fieldNames)];
}
