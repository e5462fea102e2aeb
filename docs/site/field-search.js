// mdBook indexes `storage.storageClassName` as one word. This adds each part of such a name when the index loads, so that a search finds it.
const loadIndex = elasticlunr.Index.load.bind(elasticlunr.Index);
elasticlunr.Index.load = (stored) => {
  const index = loadIndex(stored);
  for (const [ref, { body }] of Object.entries(index.documentStore.docs)) {
    const names = body.toLowerCase().match(/(?<=[\w\]]\.)[a-z]\w+/g) ?? [];
    for (const token of index.pipeline.run(names)) {
      if (!(ref in index.index.body.getDocs(token))) index.index.body.addToken(token, { ref, tf: 1 });
    }
  }
  return index;
};
