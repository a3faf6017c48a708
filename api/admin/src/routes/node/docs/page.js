// Starts Swagger UI with the operations that write records at the top.

const FIRST_OPERATIONS = ['produceRecords', 'produceValues', 'produceRaw', 'produceStream', 'produceToPartition', 'fetchRecords'];

const commands = document.getElementById('first-record');
commands.textContent = commands.textContent.replaceAll('SERVER/', new URL('..', location.href).href);

// The console stores the reader's choice under this name.
const scheme = localStorage.getItem('mantine-color-scheme-value') ?? 'auto';
const isDark = scheme === 'auto' ? matchMedia('(prefers-color-scheme: dark)').matches : scheme === 'dark';
document.documentElement.classList.toggle('dark-mode', isDark);

function rank(operation) {
  const place = FIRST_OPERATIONS.indexOf(operation.getIn(['operation', 'operationId']));
  return place < 0 ? FIRST_OPERATIONS.length : place;
}

SwaggerUIBundle({
  url: 'openapi.json',
  dom_id: '#operations',
  deepLinking: true,
  validatorUrl: null,
  defaultModelsExpandDepth: 0,
  operationsSorter: (a, b) => rank(a) - rank(b),
});
