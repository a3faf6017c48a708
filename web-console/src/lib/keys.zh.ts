// The Chinese translations about keys and the key index.

export const keys = {
  Keys: '键',
  'All keys': '所有键',
  'Key prefix': '键前缀',
  'Last offset': '最后的偏移量',
  'No keys were found.': '未找到键。',
  'This page has no keys.': '此页没有键。',
  'The newest {n} records': '最新的 {n} 条记录',
  'Delete the key': '删除键',
  'The key was deleted.': '该键已删除。',
  'This deletes all records of the key. It cannot be undone.': '这将删除该键的所有记录，且无法撤销。',
  'This writes a tombstone. The earlier records of the key remain until retention or compaction removes them.':
    '这将写入一个墓碑。该键之前的记录会保留，直到被保留策略或压实删除。',
  'The key index is being built.': '正在构建键索引。',
  'This page loads by itself when the index is ready.': '索引就绪后，此页面会自动加载。',
  'This topic has no key index.': '此主题没有键索引。',
  'Set key.index to lookup to read records by key.': '将 key.index 设为 lookup，即可按键读取记录。',
  'The key index cannot be built.': '无法构建键索引。',
  'A record has no valid key, or is in the wrong partition for its key. Trim the topic past that record.':
    '有一条记录没有有效的键，或不在其键所属的分区中。请裁剪主题以删除该记录。',
  'Key index': '键索引',
  'Lookup: read records by key': 'Lookup：按键读取记录',
  'History: also keep all records of a key until it is deleted': 'History：并保留每个键的所有记录，直到该键被删除',
  'Streams: each key is a stream of the Durable Streams protocol': 'Streams：每个键都是 Durable Streams 协议的一个流',
  'Every record needs a key, and partitions cannot be added later.': '每条记录都必须有键，且之后不能增加分区。',
  'Delete idle keys after': '空闲键的过期时间',
  'Whether records can be read by key. "history" keeps all records of a key, and can only be chosen when the topic is created.':
    '是否可以按键读取记录。“history”会保留每个键的所有记录，且只能在创建主题时选择。',
  'With key.index=history or streams, how long an unused key is kept. -1 means forever.':
    'key.index 为 history 或 streams 时，不再使用的键保留多久。-1 表示永久保留。',
};
