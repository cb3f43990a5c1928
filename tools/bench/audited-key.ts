/** @module The key and cluster size of the logs that `npm run bench -- audit` creates. */
export const auditedKey = { modulusBits: 2048, parties: 5, threshold: 3 } as const;
