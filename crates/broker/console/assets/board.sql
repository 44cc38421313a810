-- A sold order has a text such as "sold: 2 pen, 1 ink".
create materialized view sales_by_minute as
  select item || '@' || epoch_ms(minute) as id, item, minute, sum(units) as units
  from (
    select minute, try_cast(split_part(line, ' ', 1) as integer) as units, split_part(line, ' ', 2) as item
    from (
      select date_trunc('minute', _timestamp) as minute, unnest(string_split(_value[7:], ', ')) as line
      from shop where _key like 'order/%' and _value like 'sold: %'
    )
  )
  where units > 0 and regexp_full_match(item, '[^[:cntrl:]"{\[]{1,100}') and minute > now() - interval '1 hour'
  group by item, minute;

create materialized view best_sellers as
  select item, sum(units) as units from sales_by_minute group by item order by units desc, item limit 5;

create materialized view low_stock as
  select _key as id, _key[7:] as item, try_cast(_value as bigint) as units from shop where _key like 'stock/%' and units < 5;

-- A browser opens only six connections to a host, so the page watches one view.
create materialized view board as
  select 'best/' || item as id, 'best' as part, item as label, units from best_sellers
  union all select 'low/' || item, 'low', item, units from low_stock
  union all select 'minute/' || epoch_ms(minute), 'minute', epoch_ms(minute)::varchar, sum(units) from sales_by_minute group by minute;
