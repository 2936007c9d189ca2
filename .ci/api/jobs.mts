// Lists jobs with the types that openapi-typescript generates.

import { readFileSync } from "node:fs";
import createClient from "openapi-fetch";
import type { paths } from "./schema.js";

const token = readFileSync("token", "utf8").trim();
const client = createClient<paths>({ baseUrl: process.env.API, headers: { Authorization: `Bearer ${token}` } });
const { data, error } = await client.GET("/v1/jobs");
if (error) throw new Error(error.message);
for (const job of data) console.log(job.name, job.count);
